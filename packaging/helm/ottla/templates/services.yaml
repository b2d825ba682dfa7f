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
  endpoints:
    - { port: http, path: /metrics }
{{- end }}
