{{/* The parts of a pod's spec that the nodes and the upgrade check share. */}}
{{- define "ottla.pod" -}}
# Ottla would read the variables of other services, such as OTTLA_NODES_PORT, as settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  {{- $fixed := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
  {{- /* `helm upgrade --reuse-values` keeps the defaults of a chart that did not have this value. */}}
  {{- $ids := dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 }}
  {{- $chosen := hasKey .Values "podSecurityContext" | ternary .Values.podSecurityContext $ids }}
  {{- mergeOverwrite $fixed ($chosen | default dict) | toYaml | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with index $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "ottla.podLabels" -}}
{{- range $key, $value := .Values.podLabels }}
{{- if has $key (list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component") }}
{{- fail (printf "cannot set the label %s, because the chart selects its pods by it: remove it from podLabels" $key) }}
{{- end }}
{{ $key | quote }}: {{ $value | quote }}
{{- end }}
{{- end -}}

{{- define "ottla.container" -}}
image: {{ include "ottla.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}
