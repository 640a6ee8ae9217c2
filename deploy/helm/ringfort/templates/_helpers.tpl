{{- /*
Prints "true" if nodes must run on different machines, and otherwise nothing.

With `auto`, a running store keeps its rule, and only a new store gets the strict one. The volumes of an existing store may be tied to
one machine, where a stricter rule would leave its pods waiting for ever.

Tools that only render charts call every run an installation, and their lookups find nothing, not even an empty list. But they can
upgrade a store only if it has a secret of its own, because they would draw new keys otherwise.
*/}}
{{- define "ringfort.onePerMachine" }}
{{- $rule := .Values.nodes.onePerMachine }}
{{- if ne (print $rule) "auto" }}
{{- if $rule }}true{{ end }}
{{- else }}
{{- $name := print .Release.Name "-node" }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if $running }}
{{- if dig "spec" "template" "spec" "affinity" "podAntiAffinity" "requiredDuringSchedulingIgnoredDuringExecution" "" $running }}true{{ end }}
{{- else if .Release.IsInstall }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0") }}
{{- $canTell := or (not .Values.secret) (lookup "apps/v1" "StatefulSet" .Release.Namespace "") }}
{{- if and $canTell (not (dig "spec" "volumeName" "" $claim)) }}true{{ end }}
{{- end }}
{{- end }}
{{- end }}
