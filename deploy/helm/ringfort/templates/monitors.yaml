{{- if (.Values.serviceMonitor).enabled }}
# The jobs have the names that the alerts and the dashboard expect.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}-node
  labels: {{ .Values.serviceMonitor.labels | default dict | toJson }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}-node}
  endpoints:
    - port: admin
      interval: 15s
      relabelings:
        - {action: replace, targetLabel: job, replacement: ringfort}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{ .Values.serviceMonitor.labels | default dict | toJson }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}-gateway}
  endpoints:
    - port: admin
      interval: 15s
      {{- if .Values.tlsSecret }}
      scheme: https
      tlsConfig: {{ toJson .Values.serviceMonitor.tlsConfig }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: ringfort}
        - &pod {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- if .Values.serviceMonitor.usageSecret }}
    - port: admin
      path: /admin/v1/metrics
      interval: 1m
      scrapeTimeout: 30s
      authorization:
        credentials: {name: {{ toJson .Values.serviceMonitor.usageSecret }}, key: token}
      {{- if .Values.tlsSecret }}
      scheme: https
      tlsConfig: {{ toJson .Values.serviceMonitor.tlsConfig }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: ringfort-usage}
        - *pod
    {{- end }}
{{- end }}
