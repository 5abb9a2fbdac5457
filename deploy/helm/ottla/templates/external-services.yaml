{{- with $it := include "ottla.external" . | fromJson -}}
{{- $name := include "ottla.name" $ -}}
{{- $hasNodePorts := eq $it.type "NodePort" -}}
# The bootstrap address for clients outside the Kubernetes cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations: {{ $it.bootstrapAnnotations | default dict | toJson }}
spec:
  {{- include "ottla.externalService" $it | nindent 2 }}
  selector: {{- include "ottla.nodes" $ | nindent 4 }}
  ports:
    - {name: external, port: 9095{{ if $hasNodePorts }}, nodePort: {{ int $it.bootstrapNodePort }}{{ end }}}
    {{- if $it.registry }}
    {{- $registry := "" }}
    {{- range $port, $found := include "ottla.ports" $ | fromJson }}
    {{- if eq $found.name "schema-registry" }}
    {{- $registry = $port }}
    {{- end }}
    {{- end }}
    {{- $registry = required "external.registry needs a registry on all pods: set config.schema-registry to :8081" $registry }}
    - {name: schema-registry, port: {{ $registry }}{{ if $hasNodePorts }}, nodePort: {{ int $it.registryNodePort }}{{ end }}}
    {{- end }}
{{- range $id := until (int $.Values.replicas) }}
---
# The address that broker {{ $id }} advertises to those clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-ext
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations: {{ $it.brokerAnnotations | default dict | toJson | replace "{id}" (toString $id) }}
spec:
  {{- include "ottla.externalService" $it | nindent 2 }}
  # A broker can lead partitions before its pod is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.nodes" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - {name: external, port: 9095{{ if $hasNodePorts }}, nodePort: {{ add $it.firstNodePort $id }}{{ end }}}
{{- end }}
{{- end }}
