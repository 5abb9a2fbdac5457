{{/* The server.properties of one node. The argument is a list of the root context and the id. */}}
{{- define "ottla.settings" -}}
{{- $root := index . 0 -}}
{{- $id := index . 1 | int -}}
{{- $values := $root.Values -}}
{{- $name := include "ottla.name" $root -}}
{{- $domain := include "ottla.domain" $root -}}
{{- $host := printf "%s-%d.%s" $name $id $domain -}}

{{- $controllers := list -}}
{{- range until (min $values.controllers $values.replicas | int) -}}
{{- $controllers = append $controllers (printf "%s-%d.%s:9093" $name . $domain) -}}
{{- end -}}

{{- $roles := "broker" -}}
{{- $listeners := "INTERNAL://:9094,CLIENT://:9092" -}}
{{- $advertised := printf "INTERNAL://%s:9094,CLIENT://%s:9092" $host $host -}}
{{- if lt $id (len $controllers) -}}
{{- $roles = "broker,controller" -}}
{{- $listeners = printf "%s,CONTROLLER://:9093" $listeners -}}
{{- $advertised = printf "%s,CONTROLLER://%s:9093" $advertised $host -}}
{{- end -}}

{{- $settings := dict
  "node.id" $id
  "process.roles" $roles
  "controller.quorum.bootstrap.servers" (join "," $controllers)
  "controller.listener.names" "CONTROLLER"
  "inter.broker.listener.name" "INTERNAL"
  "listeners" $listeners
  "advertised.listeners" $advertised
  "listener.security.protocol.map" "INTERNAL:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"
  "log.dirs" "/var/lib/ottla/ottla-data"
-}}
{{- if $values.console.enabled -}}
{{- $_ := set $settings "console" "127.0.0.1:8080" -}}
{{- end -}}
{{- if include "ottla.tlsSecret" $root -}}
{{- $_ := mergeOverwrite $settings (include "ottla.securedSettings" $root | fromYaml) -}}
{{- end -}}
{{- range $overrides := list $values.config (get $values.nodeConfig (toString $id) | default dict) -}}
{{- range $key, $value := $overrides -}}
{{- if eq $key "node.id" -}}
{{- fail "cannot set node.id, because it is the pod's ordinal: remove it from the values" -}}
{{- end -}}
{{- $_ := set $settings $key $value -}}
{{- end -}}
{{- end -}}
{{- if include "ottla.tlsSecret" $root -}}
{{- include "ottla.authorizeNodes" (list $values.security $settings) -}}
{{- end -}}
{{- with include "ottla.external" $root | fromJson -}}
{{- include "ottla.addExternalListener" (list . $id $settings) -}}
{{- end -}}

{{- range $key, $value := $settings }}
{{- /* toString would write a large number with an exponent. */}}
{{- $text := kindIs "string" $value | ternary (toString $value) (toJson $value) }}
{{ $key }}={{ $text | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end -}}
{{- end -}}
