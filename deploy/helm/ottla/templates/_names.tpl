{{/* A StatefulSet's name may have 52 characters, and a Service's must start with a letter. */}}
{{- define "ottla.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "ottla" $name) -}}
{{- $name = printf "%s-ottla" $name -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "cannot name the StatefulSet %s: choose a release name of up to 46 letters, digits and dashes that starts with a letter" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "ottla.domain" -}}
{{ include "ottla.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "ottla.image" -}}
{{- $image := .Values.image -}}
{{- $repository := required "set image.repository to the image that you built from deploy/Dockerfile" $image.repository -}}
{{- /* A colon before the last slash is the registry's port. */ -}}
{{- if regexMatch "@|:[^/]*$" $repository -}}
{{- fail (printf "image.repository %s has a tag or a digest: move it to image.tag or image.digest" $repository) -}}
{{- end -}}
{{- if and $image.digest (contains "@" ($image.tag | default "")) -}}
{{- fail "image.tag and image.digest both have a digest: remove it from image.tag" -}}
{{- end -}}
{{- $repository -}}
{{- with $image.tag | default (ternary .Chart.AppVersion "" (empty $image.digest)) }}:{{ . }}{{ end -}}
{{- with $image.digest }}@{{ . }}{{ end -}}
{{- end -}}

{{/* Selects all pods of the release, including that of the upgrade check. */}}
{{- define "ottla.release" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the nodes. */}}
{{- define "ottla.nodes" -}}
{{ include "ottla.release" . }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "ottla.labels" -}}
{{ include "ottla.release" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}
