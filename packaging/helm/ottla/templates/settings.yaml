{{- include "ottla.check" . }}
{{- $plan := include "ottla.plan" . | fromJson }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
data:
  # The next upgrade reads these three.
  controllers: {{ int .Values.controllers | quote }}
  nodes: {{ int .Values.nodes | quote }}
  balances: {{ $plan.balances | quote }}
  {{- with .Values.apply }}
  apply.yaml: {{ toJson . }}
  {{- end }}
  {{- if $plan.scrapeLogsIn }}
  metrics.yaml: |
    users:
      metrics: {password: {env: PASSWORD_METRICS}}
    acls:
      - {user: metrics, allow: describe, cluster: true}
  {{- end }}
  server.properties: |
    {{- range $key, $value := $plan.settings }}
    {{- /* JSON has the escapes of a properties file. */}}
    {{ $key }}={{ toString $value | toJson | trimPrefix "\"" | trimSuffix "\"" }}
    {{- end }}
