{{- if .Values.setup }}
# A secret, because the file may hold some.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-setup
data:
  setup.yaml: {{ .Values.setup | b64enc }}
{{- end }}
