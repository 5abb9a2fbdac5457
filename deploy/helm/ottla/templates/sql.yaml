{{- /* `helm upgrade --reuse-values` keeps the defaults of a chart that did not have these values. */ -}}
{{- $sql := .Values.sql | default dict -}}
{{- if $sql.enabled -}}
{{- $name := printf "%s-sql" (include "ottla.name" .) -}}
{{- $image := merge (deepCopy ($sql.image | default dict)) (dict "pullPolicy" .Values.image.pullPolicy) -}}
{{- $_ := required "set sql.image.repository to the image that you built from deploy/sql.Dockerfile" $image.repository -}}
{{- /* With the labels of the release, the NetworkPolicy would admit the workers to the listeners between nodes. */ -}}
{{- $workers := dict "app.kubernetes.io/name" "ottla-sql" "app.kubernetes.io/instance" .Release.Name -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  replicas: {{ hasKey $sql "replicas" | ternary $sql.replicas 1 }}
  selector:
    matchLabels: {{ toJson $workers }}
  template:
    metadata:
      labels:
        {{- toYaml $workers | nindent 8 }}
        {{- include "ottla.podLabels" . | indent 8 }}
    spec:
      {{- include "ottla.pod" . | nindent 6 }}
      containers:
        - name: ottla-sql
          {{- include "ottla.container" (dict "Values" (dict "image" $image) "Chart" .Chart) | nindent 10 }}
          args: {{ concat (list "serve" "--bootstrap" (printf "%s:9092" (include "ottla.name" .)) "--listen" "0.0.0.0:8088") ($sql.args | default list) | toJson }}
          env: {{ $sql.extraEnv | default list | toJson }}
          ports:
            - {name: http, containerPort: 8088}
          # There is no liveness probe, because a restart does not help during an outage of the cluster.
          readinessProbe:
            httpGet: {path: /health, port: http, scheme: {{ has "--keystore" ($sql.args | default list) | ternary "HTTPS" "HTTP" }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ $sql.resources | default dict | toJson }}
          volumeMounts:
            - {name: cache, mountPath: /var/lib/ottla}
            - {name: tmp, mountPath: /tmp}
            {{- with $sql.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # The state topics have all that is cached here.
        - {name: cache, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        {{- with $sql.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector: {{ toJson $workers }}
  ports:
    - {name: http, port: 8088, targetPort: http}
{{- end }}
