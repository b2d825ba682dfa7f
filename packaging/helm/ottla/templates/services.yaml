apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector: {{- include "ottla.labels" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092 }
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
{{- if .Values.serviceMonitor.enabled }}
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
    - port: http
      path: /metrics
      relabelings:
        - { action: replace, targetLabel: job, replacement: kafka-broker }
        - { action: replace, targetLabel: kafka_cluster, replacement: {{ $cluster }} }
    - port: http
      path: /metrics/cluster
      relabelings:
        # Each broker gives the whole cluster, so one is asked.
        - { action: keep, sourceLabels: [__meta_kubernetes_pod_name], regex: {{ printf "%s-0" .Release.Name | quote }} }
        - { action: replace, targetLabel: job, replacement: kafka-exporter }
        - { action: replace, targetLabel: kafka_cluster, replacement: {{ $cluster }} }
{{- end }}
