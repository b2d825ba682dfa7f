{{/* Refuses values that would install something else than they say, or stall an upgrade. It runs before any change. */}}
{{- define "ottla.check" -}}
{{- $plan := include "ottla.plan" . | fromJson }}
{{- $values := .Values | toJson | fromJson }}
{{- $nodes := int .Values.nodes }}
{{- $controllers := int .Values.controllers }}
{{- if or (lt $controllers 1) (gt $controllers $nodes) }}
{{- fail "controllers must be between 1 and nodes; for a single node set both to 1" }}
{{- end }}
{{- range regexSplit "(?m)^---.*$" (default "" $values.apply) -1 }}
{{- $declared := fromYaml . }}
{{- with $declared.Error }}{{ fail (printf "apply is not YAML, so no pod would start: %s" .) }}{{ end }}
{{- if regexMatch "[{,]\"file\":\"[^/]" (toJson (list $declared.schemas $declared.users)) }}
{{- fail "apply names a file that the pods lack: write a schema as `schema: |`, and take a password from env or /etc/kafka/secrets" }}
{{- end }}
{{- end }}
{{- range list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" }}
{{- if has . $plan.own }}
{{- fail (printf "the chart sets %s itself; remove it from settings. For clients outside Kubernetes, set external.type" .) }}
{{- end }}
{{- end }}
{{- if and $plan.secureNodes (not (or $plan.auth $plan.tls)) }}
{{- fail "secureNodes needs auth.secretName or tls.secretName" }}
{{- end }}
{{- if and $plan.shared (or $plan.auth $plan.tls) (not $plan.secureNodes) }}
{{- fail "auth and tls need a listener for replicas, and this release has none: its image is older than 0.4.0, or its own settings secure the listeners" }}
{{- end }}
{{- if and (get $plan.settings "authorizer.class.name") (not $plan.guardInEnv) (has "CONTROLLER" $plan.anonymous) }}
{{- $isLetIn := or (contains "User:ANONYMOUS" (get $plan.settings "super.users")) (eq (get $plan.settings "allow.everyone.if.no.acl.found") "true") }}
{{- if not (or $isLetIn (and $plan.wasShared $plan.shared)) }}
{{- fail "the authorizer cannot tell nodes from clients while both are User:ANONYMOUS; set auth.secretName, so that clients log in" }}
{{- end }}
{{- end }}
{{- if and (get $plan.settings "authorizer.class.name") $plan.auth (has "CONTROLLER" $plan.anonymous) (not (kindIs "bool" $values.secureNodes)) }}
{{- fail "with ACLs, state secureNodes. Give a new release secureNodes=true, so that its nodes log in to each other. A running release can only take secureNodes=false: everybody who reaches its ports 9093 and 9094 is then a super user, and only a NetworkPolicy keeps other pods away" }}
{{- end }}
{{- if $plan.scrapeLogsIn }}
{{- with lookup "v1" "Secret" .Release.Namespace $plan.auth }}
{{- if not (hasKey (.data | default dict) "metrics-password") }}
{{- fail (printf "with ACLs, the ServiceMonitor logs in; add the key metrics-password to the Secret %s" $plan.auth) }}
{{- end }}
{{- end }}
{{- end }}

{{- if $plan.external }}
{{- $addresses := dig "external" "addresses" list $values }}
{{- if $plan.mapInEnv }}
{{- fail "external needs listener.security.protocol.map in settings, not in env" }}
{{- else if and (has "EXTERNAL" $plan.anonymous) (not (dig "external" "allowAnonymous" false $values)) }}
{{- fail "external would let everybody in; set auth.secretName, or external.allowAnonymous=true" }}
{{- else if and $addresses (lt (len $addresses) $nodes) }}
{{- fail (printf "external.addresses needs an entry for each of the %d nodes" $nodes) }}
{{- else if and (eq $plan.external "LoadBalancer") (not $addresses) (not (dig "external" "domain" "" $values)) }}
{{- fail "clients must be told an address of each pod; set external.domain or external.addresses" }}
{{- end }}
{{- end }}

{{- $gone := list }}
{{- range dig "decommissioned" list $values }}
{{- $gone = append $gone (int .) }}
{{- if lt (int .) $nodes }}
{{- fail (printf "node %d is in decommissioned, and nodes=%d keeps it; lower nodes, or take it from the list" (int .) $nodes) }}
{{- end }}
{{- end }}

{{- with $plan.before }}
{{- if ne (int .controllers) $controllers }}
{{- fail (printf "this cluster was installed with controllers=%s, and the number cannot change" .controllers) }}
{{- end }}
{{- if and (gt $nodes 1) (not $plan.mapInEnv) }}
{{- $old := $plan.protocolsBefore }}
{{- if and $plan.wasShared (ne (get $old "CLIENT") $plan.protocols.CLIENT) }}
{{- fail "the replicas of this release still use the clients' listener, so its protocol cannot change; upgrade without that change first" }}
{{- end }}
{{- $between := get $old "REPLICATION" | default (get $old "CLIENT") }}
{{- if or (ne (get $old "CONTROLLER" | default "PLAINTEXT") $plan.protocols.CONTROLLER) (ne $between (get $plan.protocols $plan.between)) }}
{{- fail "the protocol between nodes cannot change, because a new pod could not reach the old ones; keep secureNodes and the listeners CONTROLLER and REPLICATION as they were" }}
{{- end }}
{{- end }}
{{- end }}

{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $running := int (dig "spec" "replicas" (get $plan.before "nodes") $set) }}
{{- range untilStep $nodes $running 1 }}
{{- if not (has . $gone) }}
{{- fail (printf "nodes=%d would remove node %d with its replicas. Run `ottla cluster decommission %d` first, then add %d to the value decommissioned" $nodes . . .) }}
{{- end }}
{{- end }}
{{- if and $set $plan.before (ne (get $plan.protocolsBefore "CLIENT") $plan.protocols.CLIENT) (gt $nodes 1) }}
{{- range until $running }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $.Release.Name .) }}
{{- if and $pod (not (contains "REPLICATION://" (toJson $pod.spec.containers))) }}
{{- fail (printf "pod %s still replicates over the clients' listener; wait until the last upgrade has reached it" $pod.metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- include "ottla.checkVolumes" (list . $set) }}
{{- end }}

{{/* Kubernetes rejects any change of a StatefulSet's volumes, but only after Helm has changed the other objects. */}}
{{- define "ottla.checkVolumes" -}}
{{- $root := first . }}
{{- $size := toJson $root.Values.storage.size | trimAll "\"" }}
{{- $wanted := include "ottla.bytes" $size | float64 }}
{{- $kubectl := printf "kubectl -n %s" $root.Release.Namespace }}
{{- $steps := list }}
{{- range until (int $root.Values.nodes) }}
{{- with lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace (printf "data-%s-%d" $root.Release.Name .) }}
{{- if lt (include "ottla.bytes" .spec.resources.requests.storage | float64) $wanted }}
{{- $steps = append $steps .metadata.name }}
{{- end }}
{{- end }}
{{- end }}
{{- if $steps }}
{{- $patch := toJson (dict "spec" (dict "resources" (dict "requests" (dict "storage" $size)))) }}
{{- $steps = list (printf "%s patch pvc %s -p '%s'" $kubectl (join " " $steps) $patch) }}
{{- end }}
{{- with last . }}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $has := include "ottla.bytes" $claim.resources.requests.storage | float64 }}
{{- if ne (get $claim "storageClassName") ($root.Values.storage.className | default "") }}
{{- fail (printf "this cluster was installed with storage.className=%q, and its volumes cannot change their class" (get $claim "storageClassName")) }}
{{- else if gt $has $wanted }}
{{- fail (printf "this cluster has storage.size=%s, and a volume cannot shrink" $claim.resources.requests.storage) }}
{{- else if lt $has $wanted }}
{{- $steps = append $steps (printf "%s delete statefulset %s --cascade=orphan" $kubectl $root.Release.Name) }}
{{- end }}
{{- end }}
{{- if $steps }}
{{- fail (printf "Helm cannot enlarge volumes, and has changed nothing. Run this, which stops no pod, and then Helm again:\n  %s" (join "\n  " $steps)) }}
{{- end }}
{{- end }}

{{/* The bytes of a quantity such as 20Gi. Kubernetes respells quantities, so their texts cannot be compared. */}}
{{- define "ottla.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[A-Za-z]*$" .)) }}
{{- end }}
