{{- if (.Values.ingress).hosts }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .Release.Name }}
  {{- if .Values.ingress.annotations }}
  annotations: {{ toJson .Values.ingress.annotations }}
  {{- end }}
spec:
  {{- if .Values.ingress.className }}
  ingressClassName: {{ toJson .Values.ingress.className }}
  {{- end }}
  {{- if .Values.ingress.tlsSecret }}
  tls:
    - {hosts: {{ toJson .Values.ingress.hosts }}, secretName: {{ toJson .Values.ingress.tlsSecret }}}
  {{- end }}
  rules:
    {{- range (.Values.ingress).hosts }}
    - host: {{ toJson . }}
      http:
        paths:
          # Clients sign the path, so S3 needs the whole host.
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $.Release.Name }}, port: {name: s3}}
    {{- end }}
{{- end }}
