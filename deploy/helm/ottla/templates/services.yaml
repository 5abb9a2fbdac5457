{{- $ports := include "ottla.ports" . | fromJson -}}
# The bootstrap address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector: {{- include "ottla.nodes" . | nindent 4 }}
  ports:
    - {name: client, port: 9092, targetPort: client}
    {{- range $port, $it := $ports }}
    {{- if $it.balanced }}
    - {name: {{ quote $it.name }}, port: {{ $port }}}
    {{- end }}
    {{- end }}
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ottla.name" . }}-nodes
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No node is ready before the nodes have reached each other.
  publishNotReadyAddresses: true
  selector: {{- include "ottla.nodes" . | nindent 4 }}
  ports:
    - {name: client, port: 9092}
    - {name: controller, port: 9093}
    - {name: internal, port: 9094}
    - {name: metrics, port: 9100}
    {{- range $port, $it := $ports }}
    - {name: {{ quote $it.name }}, port: {{ $port }}}
    {{- end }}
