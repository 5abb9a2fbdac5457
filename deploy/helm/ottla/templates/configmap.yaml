# Each pod has its own file, so no script has to derive settings from the pod's name.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ottla.name" . }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
data:
  {{- range until (int .Values.replicas) }}
  {{ include "ottla.name" $ }}-{{ . }}.properties: |
    {{- include "ottla.settings" (list $ .) | trim | nindent 4 }}
  {{- end }}
  {{- if include "ottla.tlsSecret" . }}
  client.properties: |
    {{- include "ottla.nodeClient" . | nindent 4 }}
  {{- end }}
