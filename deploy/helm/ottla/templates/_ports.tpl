{{/*
The ports that the values enable besides the chart's own, as a JSON object. Each port number has
  name:     the name of the port;
  internal: whether only the release's pods may reach it;
  balanced: whether any pod can serve any request, so that the bootstrap Service may forward it.
*/}}
{{- define "ottla.ports" -}}
{{- $values := .Values -}}
{{- $common := deepCopy $values.config -}}
{{- range $values.extraEnv -}}
{{- if and .value (regexMatch "^(OTTLA|KAFKA)_" .name) -}}
{{- $key := regexReplaceAll "^(OTTLA|KAFKA(_CFG)?)_" .name "" | lower | replace "_" "." | replace "schema.registry" "schema-registry" -}}
{{- $_ := set $common $key .value -}}
{{- end -}}
{{- end -}}

{{- $ports := dict -}}
{{- range $values.extraPorts -}}
{{- $_ := set $ports (int .port | toString) (dict "name" .name "internal" false "balanced" true) -}}
{{- end -}}
{{- if include "ottla.external" . | fromJson -}}
{{- $_ := set $ports "9095" (dict "name" "external" "internal" false "balanced" false) -}}
{{- end -}}
{{- $sources := list $common -}}
{{- range $values.nodeConfig -}}
{{- $sources = append $sources (merge (deepCopy .) $common) -}}
{{- end -}}
{{- range $index, $settings := $sources -}}
{{- $internal := printf "%v,%v,CONTROLLER,INTERNAL" (get $settings "controller.listener.names") (get $settings "inter.broker.listener.name") | upper | nospace | splitList "," -}}
{{- range $key := list "schema-registry" "http" "console" "listeners" -}}
{{- range $address := get $settings $key | toString | nospace | splitList "," -}}
{{- $port := regexFind ":[0-9]+$" $address | trimPrefix ":" -}}
{{- $isLoopback := regexMatch "(^|/)(127[.][0-9.]+|localhost|\\[::1\\]):" $address -}}
{{- if and $port (not $isLoopback) (not (hasKey $ports $port)) (not (has $port (list "0" "9092" "9093" "9094" "9100"))) -}}
{{- $isListener := eq $key "listeners" -}}
{{- $isInternal := and $isListener (has (splitList "://" $address | first | upper) $internal) -}}
{{- $name := or $isListener (gt $index 0) | ternary (printf "port-%s" $port) $key -}}
{{- /* A session of the console exists on one pod only. */ -}}
{{- $isBalanced := and (eq $index 0) (ne $key "console") (not $isInternal) -}}
{{- $_ := set $ports $port (dict "name" $name "internal" $isInternal "balanced" $isBalanced) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}
