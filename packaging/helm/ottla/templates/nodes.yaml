apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.nodes }}
  # A new cluster begins when all controllers are there, so no pod may wait for another.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "ottla.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ottla.labels" . | nindent 8 }}
      annotations:
        checksum/settings: {{ include (print .Template.BasePath "/settings.yaml") . | sha256sum }}
    spec:
      # The variables of a service called kafka would be read as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "ottla.labels" . | nindent 14 }}
      containers:
        - name: ottla
          image: {{ printf "%s:%v" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) | quote }}
          args:
            - bash
            - -c
            - |
              id=${HOSTNAME##*-} roles=broker listeners=CLIENT://:9092
              if ((id < {{ .Values.controllers }})); then roles+=,controller listeners+=,CONTROLLER://:9093; fi
              exec ottla server --config /etc/ottla/server.properties --set node.id=$id --set process.roles=$roles \
                --set listeners=$listeners --set advertised.listeners=CLIENT://$HOSTNAME.{{ include "ottla.domain" . }}:9092
          env: {{ toJson .Values.env }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            - { name: http, containerPort: 9404 }
          readinessProbe:
            # A rolling update stops the next pod only after this one's replicas are in sync again.
            httpGet: { path: "/readyz?synced=true", port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: settings, mountPath: /etc/ottla }
            {{- if .Values.secretName }}
            - { name: secrets, mountPath: /etc/kafka/secrets }
            {{- end }}
      volumes:
        - name: settings
          configMap: { name: {{ .Release.Name }} }
        {{- with .Values.secretName }}
        - name: secrets
          secret: { secretName: {{ quote . }} }
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.storage.size }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ottla.labels" . | nindent 6 }}
