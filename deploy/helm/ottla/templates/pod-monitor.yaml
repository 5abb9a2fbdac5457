{{- if .Values.podMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "ottla.name" . }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "ottla.nodes" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alert rules expect one job per cluster, with a name that starts with "ottla".
        - {targetLabel: job, replacement: "ottla/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
