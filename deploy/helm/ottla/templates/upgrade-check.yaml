{{- if .Values.upgradeCheck.enabled -}}
# A StatefulSet restarts its last pod even while another one is down, which would stop writes.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ottla.name" . }}-check
  labels: {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Argo CD would also run the hook before the first sync, when there is no cluster to wait for.
    argocd.argoproj.io/hook: Skip
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "ottla.release" . | nindent 8 }}
        app.kubernetes.io/component: upgrade-check
        {{- include "ottla.podLabels" . | indent 8 }}
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "ottla.container" . | nindent 10 }}
          args: [ready, --cluster, --wait, "{{ .Values.upgradeCheck.timeoutSeconds }}s", --bootstrap, "{{ include "ottla.domain" . }}:9094"]
          resources:
            requests: {cpu: 10m, memory: 64Mi}
{{- end }}
