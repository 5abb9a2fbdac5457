{{- if .Values.networkPolicy.enabled -}}
{{- $ports := include "ottla.ports" . | fromJson -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ottla.name" . }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ottla.nodes" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 9100}{{ range $port, $it := $ports }}{{ if not $it.internal }}, {port: {{ $port }}}{{ end }}{{ end }}]
    - ports: [{port: 9093}, {port: 9094}{{ range $port, $it := $ports }}{{ if $it.internal }}, {port: {{ $port }}}{{ end }}{{ end }}]
      from:
        - podSelector:
            matchLabels: {{- include "ottla.release" . | nindent 14 }}
{{- end }}
