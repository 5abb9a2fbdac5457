{{/* The name of the secret with the nodes' keys. It is empty unless the chart secures the cluster. */}}
{{- define "ottla.tlsSecret" -}}
{{- /* `helm upgrade --reuse-values` keeps the defaults of a chart that did not have these values. */ -}}
{{- get (.Values.security | default dict) "tlsSecret" -}}
{{- end -}}

{{/* The stores of the nodes, and of the commands that connect as a node. */}}
{{- define "ottla.stores" -}}
ssl.keystore.type: PEM
ssl.keystore.location: /etc/ottla/keys/keystore.pem
ssl.truststore.type: PEM
ssl.truststore.location: /etc/ottla/keys/ca.crt
{{- end -}}

{{/* The settings of a secured node. `config` overrides them. */}}
{{- define "ottla.securedSettings" -}}
{{ include "ottla.stores" . }}
listener.security.protocol.map: INTERNAL:SSL,CLIENT:SASL_SSL,CONTROLLER:SSL
listener.name.internal.ssl.client.auth: required
listener.name.controller.ssl.client.auth: required
sasl.enabled.mechanisms: SCRAM-SHA-512
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- end -}}

{{/* The client settings with which a command uses the listener INTERNAL of a secured node. */}}
{{- define "ottla.nodeClient" -}}
security.protocol=SSL
{{ include "ottla.stores" . | replace ": " "=" }}
{{- end -}}

{{/* Makes the nodes super users. The argument is a list of `security` and one node's settings. */}}
{{- define "ottla.authorizeNodes" -}}
{{- $principal := (index . 0).nodePrincipal | default "User:CN=ottla" -}}
{{- $settings := index . 1 -}}
{{- $users := list $principal (get $settings "super.users") | compact | join ";" -}}
{{- if contains "User:ANONYMOUS" $users -}}
{{- fail "with security.tlsSecret, the nodes log in with their certificate: remove User:ANONYMOUS from super.users" -}}
{{- end -}}
{{- $protocols := get $settings "listener.security.protocol.map" | upper | nospace | splitList "," -}}
{{- if not (and (has "INTERNAL:SSL" $protocols) (has "CONTROLLER:SSL" $protocols)) -}}
{{- fail "with security.tlsSecret, the listeners INTERNAL and CONTROLLER use SSL: correct listener.security.protocol.map, or remove it from the values" -}}
{{- end -}}
{{- $_ := set $settings "super.users" $users -}}
{{- end -}}
