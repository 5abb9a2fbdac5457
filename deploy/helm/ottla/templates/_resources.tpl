{{/* A Kubernetes quantity, such as 250m or 1.5Gi, as a plain number. */}}
{{- define "ottla.quantity" -}}
{{- $text := toString . -}}
{{- $suffix := regexFind "[A-Za-z]*$" $text -}}
{{- $units := dict "" 1 "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18
  "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 "Ei" 1152921504606846976 -}}
{{- if not (hasKey $units $suffix) -}}
{{- fail (printf "%s in resources.limits is not a quantity: write it like 500m or 256Mi" $text) -}}
{{- end -}}
{{- mulf (trimSuffix $suffix $text | float64) (get $units $suffix) -}}
{{- end -}}

{{/* Kubernetes rejects a request above its limit, so a default request follows a lower limit. */}}
{{- define "ottla.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- range $name, $default := dict "cpu" "250m" "memory" "512Mi" -}}
{{- $limit := get ($resources.limits | default dict) $name -}}
{{- $request := get ($resources.requests | default dict) $name -}}
{{- if and $limit (eq (toString $request) $default) -}}
{{- if lt (include "ottla.quantity" $limit | float64) (include "ottla.quantity" $default | float64) -}}
{{- $_ := set $resources.requests $name $limit -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end -}}
