{{/* Explains a change of `storage.size`, which Kubernetes would reject in the middle of an upgrade. */}}
{{- define "ottla.checkStorage" -}}
{{- $name := include "ottla.name" . -}}
{{- $size := .Values.storage.size -}}
{{- /* Kubernetes normalizes the size in the claim's template, so the annotation has the value. */ -}}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "ottla/storage-size" $size -}}
{{- if ne $current $size -}}
{{- $kubectl := printf "kubectl --namespace %s" .Release.Namespace -}}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $size))) | toJson -}}
{{- fail (join "\n" (list
  (printf "cannot change storage.size from %s to %s in a StatefulSet. Volumes can only grow. To grow them, run this command, which leaves the pods running, and upgrade again. If only the size changes, add --no-hooks, because a full disk can fail the upgrade check:" $current $size)
  (printf "  %s get pvc -o name -l app.kubernetes.io/name=ottla,app.kubernetes.io/instance=%s |" $kubectl .Release.Name)
  (printf "    xargs %s patch -p '%s' &&" $kubectl $patch)
  (printf "    %s delete statefulset %s --ignore-not-found --cascade=orphan" $kubectl $name)
)) -}}
{{- end -}}
{{- end -}}
