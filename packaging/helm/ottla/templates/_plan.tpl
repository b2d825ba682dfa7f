{{/*
The decisions that several templates share, as JSON: the listeners and the settings. `helm upgrade --reuse-values` brings
no defaults of a newer chart, so the values that 0.3.0 lacks are read with `dig`.
*/}}
{{- define "ottla.plan" -}}
{{- $values := .Values | toJson | fromJson }}
{{- $own := dict }}
{{- include "ottla.flatten" (list $own "" (.Values.settings | default dict)) }}
{{- /* YAML reads on and off without quotes as true and false. */}}
{{- with get (dict "true" "on" "false" "off") (get $own "ottla.balance") }}{{ $_ := set $own "ottla.balance" . }}{{ end }}
{{- $before := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) }}
{{- $auth := dig "auth" "secretName" "" $values }}
{{- $tls := dig "tls" "secretName" "" $values }}
{{- $secureNodes := eq (toString $values.secureNodes) "true" }}
{{- $external := dig "external" "type" "" $values }}

{{- /* Variables win over the file, so the chart cannot know what those about security decide. */}}
{{- $variables := "" }}
{{- range $values.env }}{{ $variables = printf "%s %s" $variables .name }}{{ end }}
{{- $mapInEnv := contains "LISTENER_SECURITY_PROTOCOL_MAP" $variables }}
{{- $guardInEnv := regexMatch "PROTOCOL_MAP|AUTHORIZER|CLIENT_AUTH" $variables }}

{{- $protocol := ternary (ternary "SASL_SSL" "SASL_PLAINTEXT" (ne $tls "")) (ternary "SSL" "PLAINTEXT" (ne $tls "")) (ne $auth "") }}
{{- $protocols := dict "CLIENT" $protocol "CONTROLLER" (ternary $protocol "PLAINTEXT" $secureNodes) }}
{{- $named := include "ottla.protocols" (get $own "listener.security.protocol.map") | fromJson }}
{{- $protocols = mergeOverwrite $protocols $named }}
{{- if and (or $auth $tls) (or $mapInEnv (ne $protocols.CLIENT $protocol)) }}
{{- fail (printf "auth and tls give the listener CLIENT the protocol %s, so listener.security.protocol.map must not give it another" $protocol) }}
{{- end }}

{{- /* Chart 0.3.0 had no listener for replicas. The protocols that are in force stand in its settings. */}}
{{- $lines := regexFindAll "(?m)^listener.security.protocol.map=.*$" (get $before "server.properties") -1 }}
{{- $protocolsBefore := include "ottla.protocols" (regexReplaceAll "^[^=]*=" (last (prepend $lines "")) "") | fromJson }}
{{- $wasShared := and (not (empty $before)) (not (hasKey $protocolsBefore "REPLICATION")) }}
{{- /* A broker finds a leader without the new listener only by one with the same protocol, and only since 0.4.0. */}}
{{- $shared := or
  (dig "sharedListener" false $values)
  $mapInEnv
  (regexMatch "^v?0\\.[123]([.-]|$)" (toString $values.image.tag))
  (eq (upper (get $own "inter.broker.listener.name")) "CLIENT")
  (and $wasShared (ne (get $protocolsBefore "CLIENT") "PLAINTEXT"))
  (and (not $secureNodes) (ne $protocols.CONTROLLER "PLAINTEXT") (not (hasKey $named "REPLICATION"))) }}
{{- if $shared }}
{{- $protocols = omit $protocols "REPLICATION" }}
{{- else }}
{{- $protocols = merge $protocols (dict "REPLICATION" $protocols.CONTROLLER) }}
{{- end }}
{{- if $external }}
{{- $protocols = merge $protocols (dict "EXTERNAL" $protocols.CLIENT) }}
{{- end }}
{{- $between := ternary "CLIENT" "REPLICATION" $shared }}

{{- $controllers := int $values.controllers }}
{{- $voters := list }}
{{- range until $controllers }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . (include "ottla.domain" $)) }}
{{- end }}
{{- /* By the controllers, because topics keep their replicas when nodes are added. */}}
{{- $replicas := min 3 $controllers }}
{{- $settings := dict
  "log.dirs" "/var/lib/kafka/data/ottla"
  "controller.quorum.voters" (join "," $voters)
  "controller.listener.names" "CONTROLLER"
  "inter.broker.listener.name" $between
  "default.replication.factor" $replicas
  "offsets.topic.replication.factor" $replicas
  "transaction.state.log.replication.factor" $replicas
  "min.insync.replicas" (max 1 (sub $replicas 1))
  "transaction.state.log.min.isr" (max 1 (sub $replicas 1)) }}
{{- /* An upgrade must not begin to move replicas. */}}
{{- $balances := or (empty $before) (eq (get $before "balances") "true") }}
{{- if $balances }}{{ $_ := set $settings "ottla.balance" "on" }}{{ end }}
{{- if $tls }}
{{- $_ := set $settings "ssl.keystore.location" "/etc/kafka/tls" }}
{{- /* Commands look for the registry in this order, and only HTTPS takes their login. */}}
{{- $_ := set $settings "ottla.http.listen" "https://0.0.0.0:9443,https://[::]:9443,0.0.0.0:9404,[::]:9404" }}
{{- $_ := set $settings "ottla.http.plaintext.login.enable" "false" }}
{{- if $secureNodes }}
{{- $_ := set $settings "ssl.truststore.location" "/etc/kafka/tls/ca.crt" }}
{{- range list "controller" "replication" }}
{{- $_ := set $settings (printf "listener.name.%s.ssl.client.auth" .) (ternary "none" "required" (ne $auth "")) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $auth $secureNodes }}
{{- $_ := set $settings "sasl.mechanism.inter.broker.protocol" "SCRAM-SHA-512" }}
{{- $_ := set $settings "sasl.mechanism.controller.protocol" "SCRAM-SHA-512" }}
{{- end }}
{{- if dig "auth" "acls" false $values }}
{{- $_ := set $settings "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
{{- end }}
{{- if $values.apply }}{{ $_ := set $settings "ottla.apply.file" "/etc/ottla/apply.yaml" }}{{ end }}
{{- range $key, $value := $own }}{{ $_ := set $settings $key $value }}{{ end }}

{{- /* With an authorizer, a scrape gets the series of topics and groups only after a login. */}}
{{- $scrapeLogsIn := not (empty (and (get $settings "authorizer.class.name") $auth (dig "serviceMonitor" "enabled" false $values))) }}
{{- if $scrapeLogsIn }}
{{- $_ := set $settings "ottla.apply.file" (list (get $settings "ottla.apply.file") "/etc/ottla/metrics.yaml" | compact | join ",") }}
{{- end }}

{{- $anonymous := list }}
{{- $entries := list }}
{{- range $name, $protocol := $protocols }}
{{- $entries = append $entries (printf "%s:%s" $name $protocol) }}
{{- $asks := get $settings (printf "listener.name.%s.ssl.client.auth" (lower $name)) | default (get $settings "ssl.client.auth") }}
{{- if or (eq $protocol "PLAINTEXT") (and (eq $protocol "SSL") (ne $asks "required")) }}{{ $anonymous = append $anonymous $name }}{{ end }}
{{- end }}
{{- $_ := set $settings "listener.security.protocol.map" (join "," $entries) }}

{{- $isOpen := or (has "CLIENT" $anonymous) (has "EXTERNAL" $anonymous) }}
{{- if get $settings "authorizer.class.name" }}
{{- $users := compact (splitList ";" (get $settings "super.users")) }}
{{- if $auth }}{{ $users = append $users "User:admin" }}{{ end }}
{{- if and $auth $secureNodes }}{{ $users = append $users "User:node" }}{{ end }}
{{- /* Nodes without a login are User:ANONYMOUS. That user may have all rights only if no client can be it. */}}
{{- if and (not $isOpen) (has "CONTROLLER" $anonymous) (ne (get $settings "ottla.http.anonymous.enable") "true") }}
{{- $users = append $users "User:ANONYMOUS" }}
{{- end }}
{{- if $users }}{{ $_ := set $settings "super.users" (join ";" (uniq $users)) }}{{ end }}
{{- else if and (has "CLIENT" $anonymous) (not $guardInEnv) (not (hasKey $settings "ottla.http.anonymous.enable")) }}
{{- /* The console and the registry are as open as the clients' port. */}}
{{- $_ := set $settings "ottla.http.anonymous.enable" "true" }}
{{- end }}

{{- toJson (dict
  "settings" $settings "own" (keys $own | sortAlpha) "auth" $auth "tls" $tls "secureNodes" $secureNodes "external" $external
  "scrapeLogsIn" $scrapeLogsIn "shared" $shared "between" $between "balances" $balances "anonymous" $anonymous "guardInEnv" $guardInEnv "mapInEnv" $mapInEnv
  "protocols" $protocols "protocolsBefore" $protocolsBefore "wasShared" $wasShared "before" (omit $before "server.properties")) }}
{{- end }}

{{/* Adds the settings of a map to a dict, as text. `--set` splits a key at its dots, and wins over a file's whole key. */}}
{{- define "ottla.flatten" -}}
{{- $into := index . 0 }}
{{- $prefix := index . 1 }}
{{- range $key, $value := index . 2 }}
{{- if and (not (kindIs "map" $value)) (not (kindIs "invalid" $value)) }}
{{- $words := list }}
{{- range ternary $value (list $value) (kindIs "slice" $value) }}
{{- /* JSON writes large numbers without an exponent. */}}
{{- $words = append $words (ternary . (toJson .) (kindIs "string" .)) }}
{{- end }}
{{- $_ := set $into (print $prefix $key) (join "," $words) }}
{{- end }}
{{- end }}
{{- range $key, $value := index . 2 }}
{{- if kindIs "map" $value }}{{ include "ottla.flatten" (list $into (print $prefix $key ".") $value) }}{{ end }}
{{- end }}
{{- end }}

{{/* A value of listener.security.protocol.map, as a JSON object. */}}
{{- define "ottla.protocols" -}}
{{- $protocols := dict }}
{{- range compact (splitList "," (nospace (upper .))) }}
{{- $_ := set $protocols (first (splitList ":" .)) (last (splitList ":" .)) }}
{{- end }}
{{- toJson $protocols }}
{{- end }}
