apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-script
data:
  nodes: "{{ .Values.nodes.count }}"
  start.sh: |
{{ .Files.Get "files/start.sh" | indent 4 }}
  restore.sh: |
{{ .Files.Get "files/restore.sh" | indent 4 }}
