{{- $plan := include "ottla.plan" . | fromJson }}
{{- $values := .Values | toJson | fromJson }}
{{- $hasRack := and (dig "rack" "enabled" true $values) (not (has "broker.rack" $plan.own)) (not (contains "BROKER_RACK" (toJson .Values.env))) }}
{{- $kubectl := and $hasRack (dig "rack" "kubectlImage" "" $values) }}
{{- $existingAccount := dig "serviceAccount" "name" "" $values }}
{{- $accountAnnotations := dig "serviceAccount" "annotations" dict $values }}
{{- if and $existingAccount $accountAnnotations }}
{{- fail "serviceAccount.name is an account that exists, so the chart cannot annotate it: leave out one of name and annotations" }}
{{- end }}
{{- $account := $existingAccount | default .Release.Name }}
{{- $secure := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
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
        {{- range $key, $value := $values.podLabels }}
        {{- if hasKey (include "ottla.labels" $ | fromYaml) $key }}
        {{- fail (printf "podLabels: the chart sets %s itself" $key) }}
        {{- end }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
      annotations:
        checksum/settings: {{ toJson $plan.settings | sha256sum }}
        {{- with .Values.apply }}
        checksum/apply: {{ sha256sum . }}
        {{- end }}
    spec:
      # The variables of a service called kafka would be read as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- if or $kubectl $existingAccount $accountAnnotations }}
      serviceAccountName: {{ $account }}
      {{- end }}
      terminationGracePeriodSeconds: 120
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "ottla.labels" $ | nindent 14 }}
        {{- end }}
      {{- if $kubectl }}
      initContainers:
        - name: zone
          image: {{ quote $kubectl }}
          command:
            - sh
            - -ec
            - |
              kubectl get node "$MACHINE" -o 'jsonpath={.metadata.labels.topology\.kubernetes\.io/zone}' > /etc/zone/name
              [ -s /etc/zone/name ] || { echo "$MACHINE has no label topology.kubernetes.io/zone" >&2; exit 1; }
          env:
            - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          securityContext: {{ toJson $secure }}
          volumeMounts:
            - { name: zone, mountPath: /etc/zone }
            - { name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount }
      {{- end }}
      containers:
        - name: ottla
          image: {{ printf "%s:%v" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) | quote }}
          {{- if .Values.image.pullPolicy }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- else if eq (trimPrefix "docker.io/" .Values.image.repository) "ottla/ottla" }}
          {{- /* Anybody could publish an image under this name. */}}
          imagePullPolicy: Never
          {{- end }}
          args:
            - bash
            - -c
            - |
              id=${HOSTNAME##*-} host=$HOSTNAME.{{ include "ottla.domain" . }} roles=broker
              listeners=CLIENT://:9092 advertised=CLIENT://$host:9092
              {{- if not $plan.shared }}
              listeners+=,REPLICATION://:9094 advertised+=,REPLICATION://$host:9094
              {{- end }}
              {{- if $plan.external }}
              {{- if dig "external" "addresses" list $values }}
              outside=({{ range $values.external.addresses }}{{ squote . }} {{ end }}) && outside=${outside[id]}
              {{- else if eq $plan.external "LoadBalancer" }}
              outside=$HOSTNAME.{{ $values.external.domain }}:9095
              {{- else }}
              [[ $MACHINE_IP == *:* ]] && MACHINE_IP=[$MACHINE_IP]
              outside=$MACHINE_IP:$(({{ int (dig "external" "firstNodePort" 31090 $values) }} + id))
              {{- end }}
              listeners+=,EXTERNAL://:9095 advertised+=,EXTERNAL://$outside
              {{- end }}
              if ((id < {{ .Values.controllers }})); then roles+=,controller listeners+=,CONTROLLER://:9093; fi
              {{- if $kubectl }}
              read -r ZONE < /etc/zone/name
              {{- end }}
              exec ottla server --config /etc/ottla/server.properties --set node.id=$id --set process.roles=$roles \
                --set listeners=$listeners --set "advertised.listeners=$advertised" {{- if $hasRack }} ${ZONE:+--set broker.rack=$ZONE}{{ end }}
          env:
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: MACHINE_IP, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
            {{- with $plan.auth }}
            - { name: KAFKA_CLIENT_USERS, value: admin }
            - { name: KAFKA_CLIENT_PASSWORDS, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } } }
            {{- if $plan.scrapeLogsIn }}
            - { name: PASSWORD_METRICS, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: metrics-password } } }
            {{- end }}
            {{- if $plan.secureNodes }}
            {{- range list "INTER_BROKER" "CONTROLLER" }}
            - { name: KAFKA_{{ . }}_USER, value: node }
            - { name: KAFKA_{{ . }}_PASSWORD, valueFrom: { secretKeyRef: { name: {{ quote $plan.auth }}, key: node-password } } }
            {{- end }}
            {{- end }}
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            {{- if not $plan.shared }}
            - { name: replication, containerPort: 9094 }
            {{- end }}
            {{- if $plan.external }}
            - { name: external, containerPort: 9095 }
            {{- end }}
            - { name: http, containerPort: 9404 }
          readinessProbe:
            # It fails while this pod is so far behind that no other may stop. Rolling updates and the budget rest on it.
            httpGet: { path: "/readyz?synced=true", port: http }
            periodSeconds: 2
            # A pod that was cut off finds the controller a moment before it learns that it is behind.
            successThreshold: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson $secure }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: settings, mountPath: /etc/ottla }
            {{- if .Values.secretName }}
            - { name: secrets, mountPath: /etc/kafka/secrets }
            {{- end }}
            {{- if $plan.tls }}
            - { name: tls, mountPath: /etc/kafka/tls }
            {{- end }}
            {{- if $kubectl }}
            - { name: zone, mountPath: /etc/zone }
            {{- end }}
      volumes:
        - name: settings
          configMap: { name: {{ .Release.Name }} }
        {{- with .Values.secretName }}
        - name: secrets
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- with $plan.tls }}
        - name: tls
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- if $kubectl }}
        - name: zone
          emptyDir: {}
        # Only the container that asks for the zone gets a token.
        - name: token
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt }
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ toJson .Values.storage.size }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ottla.labels" . | nindent 6 }}
{{- if and (or $kubectl $accountAnnotations) (not $existingAccount) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  {{- with $accountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end }}
{{- if $kubectl }}
{{- $name := printf "%s-%s-zone" .Release.Namespace .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $account }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
