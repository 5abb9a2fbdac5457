{{- if .Values.upgradeCheck.enabled -}}
{{- $secret := include "ottla.tlsSecret" . -}}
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
          {{- $args := list "ready" "--cluster" "--wait" (printf "%vs" .Values.upgradeCheck.timeoutSeconds) "--bootstrap" (printf "%s:9094" (include "ottla.domain" .)) }}
          {{- if $secret }}
          {{- range include "ottla.nodeClient" . | splitList "\n" }}
          {{- $args = concat $args (list "-X" .) }}
          {{- end }}
          {{- end }}
          args: {{ toJson $args }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
      {{- with $secret }}
          volumeMounts:
            - {name: keys, mountPath: /etc/ottla/keys, readOnly: true}
      volumes:
        - {name: keys, secret: {secretName: {{ quote . }}}}
      {{- end }}
{{- end }}
