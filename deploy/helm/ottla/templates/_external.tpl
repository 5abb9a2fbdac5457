{{/* The values under `external`, as a JSON object. It is empty without external access. */}}
{{- define "ottla.external" -}}
{{- /* `helm upgrade --reuse-values` keeps the defaults of a chart that did not have these values. */ -}}
{{- $defaults := dict "bootstrapNodePort" 30092 "firstNodePort" 30100 "registryNodePort" 30081 -}}
{{- $it := merge (deepCopy (.Values.external | default dict)) $defaults -}}
{{- if $it.type -}}
{{- if not $it.protocol -}}
{{- fail "set external.protocol to SASL_SSL, or to PLAINTEXT if everyone who can reach the addresses may use the cluster" -}}
{{- end -}}
{{- if and (eq $it.type "LoadBalancer") (not (contains "{id}" ($it.host | default ""))) -}}
{{- fail "each broker has its own load balancer: set external.host to a name with {id}, such as kafka-{id}.example.org" -}}
{{- end -}}
{{- toJson $it -}}
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{/* Adds the listener EXTERNAL to the settings in a list of `external`, a node id and its settings. */}}
{{- define "ottla.addExternalListener" -}}
{{- $it := index . 0 -}}
{{- $id := index . 1 -}}
{{- $settings := index . 2 -}}
{{- $certificates := get $settings "listener.name.external.ssl.client.auth" | default (get $settings "ssl.client.auth") -}}
{{- $identifies := or (hasPrefix "SASL" $it.protocol) (and (eq $it.protocol "SSL") (eq $certificates "required")) -}}
{{- if and (not $identifies) (contains "User:ANONYMOUS" (get $settings "super.users")) -}}
{{- fail "external clients would be the super user ANONYMOUS: set external.protocol to SASL_SSL" -}}
{{- end -}}
{{- $host := $it.host | default "${env:HOST_IP}" | replace "{id}" (toString $id) -}}
{{- $port := eq $it.type "NodePort" | ternary (add $it.firstNodePort $id) 9095 -}}
{{- $entries := dict
  "listeners" "EXTERNAL://:9095"
  "advertised.listeners" (printf "EXTERNAL://%s:%d" $host $port)
  "listener.security.protocol.map" (printf "EXTERNAL:%s" $it.protocol)
-}}
{{- range $key, $entry := $entries -}}
{{- if regexMatch "(^|,)EXTERNAL:" (get $settings $key | upper | nospace) -}}
{{- fail (printf "the chart adds the listener EXTERNAL itself: remove it from %s" $key) -}}
{{- end -}}
{{- $_ := set $settings $key (printf "%s,%s" (get $settings $key) $entry) -}}
{{- end -}}
{{- end -}}

{{/* The part of a spec that the external Services share. The argument is `external`. */}}
{{- define "ottla.externalService" -}}
type: {{ .type }}
externalTrafficPolicy: {{ .trafficPolicy | default "Cluster" }}
{{- if and .sourceRanges (ne .type "LoadBalancer") }}
{{- fail "Kubernetes enforces external.sourceRanges only for the type LoadBalancer: use a firewall for node ports" }}
{{- end }}
{{- with .sourceRanges }}
loadBalancerSourceRanges: {{ toJson . }}
{{- end }}
{{- end -}}
