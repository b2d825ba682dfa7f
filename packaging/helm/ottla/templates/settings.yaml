{{- $controllers := int .Values.controllers }}
{{- if or (lt $controllers 1) (gt $controllers (int .Values.nodes)) }}
{{- fail "controllers must be between 1 and nodes; for a single node set both to 1" }}
{{- end }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- if ne (int .data.controllers) $controllers }}
{{- fail (printf "this cluster was installed with controllers=%s, and the number cannot change" .data.controllers) }}
{{- end }}
{{- end }}
{{- $voters := list }}
{{- range until $controllers }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . (include "ottla.domain" $)) }}
{{- end }}
{{- /* By the controllers, because topics keep their replicas when nodes are added. */}}
{{- $replicas := min 3 $controllers }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
data:
  controllers: {{ $controllers | quote }}
  server.properties: |
    log.dirs=/var/lib/kafka/data/ottla
    controller.quorum.voters={{ join "," $voters }}
    controller.listener.names=CONTROLLER
    inter.broker.listener.name=CLIENT
    listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT
    default.replication.factor={{ $replicas }}
    offsets.topic.replication.factor={{ $replicas }}
    transaction.state.log.replication.factor={{ $replicas }}
    min.insync.replicas={{ max 1 (sub $replicas 1) }}
    transaction.state.log.min.isr={{ max 1 (sub $replicas 1) }}
    {{- range $key, $value := .Values.settings }}
    {{- /* JSON has the escapes of a properties file, and writes large numbers without an exponent. */}}
    {{ $key }}={{ kindIs "slice" $value | ternary (join "," $value) $value | toJson | trimPrefix "\"" | trimSuffix "\"" }}
    {{- end }}
