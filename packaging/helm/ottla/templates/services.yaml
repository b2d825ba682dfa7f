{{- $plan := include "ottla.plan" . | fromJson }}
{{- $values := .Values | toJson | fromJson }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector: {{- include "ottla.labels" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092 }
    # The console, the schema registry and the REST proxy. The ServiceMonitor would scrape a port named http twice.
    - { name: console, port: 9404, appProtocol: http }
    {{- if $plan.tls }}
    - { name: https, port: 9443, appProtocol: https }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The controllers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "ottla.labels" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092 }
    - { name: controller, port: 9093 }
    - { name: http, port: 9404 }
    {{- if $plan.tls }}
    - { name: metrics-tls, port: 9443 }
    {{- end }}
{{- if $plan.external }}
{{- range until (int .Values.nodes) }}
{{- $pod := printf "%s-%d" $.Release.Name . }}
{{- $annotations := deepCopy (dig "external" "annotations" dict $values | default dict) }}
{{- with dig "external" "domain" "" $values }}
{{- $_ := set $annotations "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod .) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  type: {{ $plan.external }}
  # A pod that catches up still leads partitions.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: external
      port: 9095
      {{- if eq $plan.external "NodePort" }}
      nodePort: {{ add (int (dig "external" "firstNodePort" 31090 $values)) . }}
      {{- end }}
{{- end }}
{{- end }}
{{- /* Policies add up, so this one also opens the clients' ports. It exists only where they are the better guarded. */}}
{{- if and (dig "networkPolicy" true $values) (has "CONTROLLER" $plan.anonymous) (not (has "CLIENT" $plan.anonymous)) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  podSelector:
    matchLabels: {{- include "ottla.labels" . | nindent 6 }}
  ingress:
    - ports: [{ port: 9092 }, { port: 9095 }, { port: 9404 }, { port: 9443 }]
    - from:
        - podSelector:
            matchLabels: {{- include "ottla.labels" . | nindent 14 }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
{{- $scrape := dict "port" "http" }}
{{- if $plan.scrapeLogsIn }}
{{- $user := dict "name" (printf "%s-metrics" .Release.Name) "key" "username" }}
{{- $_ := set $scrape "basicAuth" (dict "username" $user "password" (dict "name" $plan.auth "key" "metrics-password")) }}
{{- if $plan.tls }}
{{- $ca := dict "secret" (dict "name" $plan.tls "key" "ca.crt") }}
{{- $tlsConfig := dict "ca" $ca "serverName" (printf "%s.%s.svc" .Release.Name .Release.Namespace) }}
{{- $scrape = merge (dict "port" "metrics-tls" "scheme" "https" "tlsConfig" $tlsConfig) $scrape }}
{{- end }}
---
# The Prometheus operator reads the name of a user only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $user.name }}
stringData: { username: metrics }
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {{- include "ottla.labels" . | nindent 6 }}
  {{- $cluster := printf "%s/%s" .Release.Namespace .Release.Name | quote }}
  # Ottla's alerts and dashboard select by the labels job and kafka_cluster.
  endpoints:
    - path: /metrics
      {{- toYaml $scrape | nindent 6 }}
      relabelings:
        - { action: replace, targetLabel: job, replacement: kafka-broker }
        - { action: replace, targetLabel: kafka_cluster, replacement: {{ $cluster }} }
    - path: /metrics/cluster
      {{- toYaml $scrape | nindent 6 }}
      # All pods are asked, and one that is alive gives the whole cluster.
      params: { once: ["true"] }
      relabelings:
        - { action: replace, targetLabel: job, replacement: kafka-exporter }
        - { action: replace, targetLabel: kafka_cluster, replacement: {{ $cluster }} }
{{- end }}
