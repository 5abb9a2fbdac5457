{{- if .Values.podMonitor.enabled -}}
{{- $login := .Values.podMonitor.loginSecret -}}
{{- if and (not $login) (or (include "ottla.tlsSecret" .) (get .Values.config "authorizer.class.name")) -}}
{{- fail "the metrics of a secured cluster need a login: set podMonitor.loginSecret to a secret with the keys username, password and ca.crt" -}}
{{- end -}}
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
      {{- with $login }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- if ne (get $.Values.config "http-plaintext" | toString) "true" }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        # Prometheus dials a pod's IP address, which no certificate names.
        serverName: {{ include "ottla.name" $ }}.{{ $.Release.Namespace }}.svc
      {{- end }}
      {{- end }}
      relabelings:
        # The alert rules expect one job per cluster, with a name that starts with "ottla".
        - {targetLabel: job, replacement: "ottla/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
