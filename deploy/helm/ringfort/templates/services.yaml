# S3, for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  {{- if (.Values.service).annotations }}
  annotations: {{ toJson .Values.service.annotations }}
  {{- end }}
spec:
  {{- if (.Values.service).type }}
  type: {{ .Values.service.type }}
  {{- end }}
  {{- if (.Values.service).ipFamilyPolicy }}
  ipFamilyPolicy: {{ .Values.service.ipFamilyPolicy }}
  {{- end }}
  selector: {app: {{ .Release.Name }}-gateway}
  ports:
    - {name: s3, port: 9000}
---
# The names of the nodes. They must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-node
  labels: {app: {{ .Release.Name }}-node}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}-node}
  ports:
    - {name: node, port: 9010}
    - {name: admin, port: 9011}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {app: {{ .Release.Name }}-gateway}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}-gateway}
  ports:
    - {name: s3, port: 9000}
    - {name: admin, port: 9011}
---
# A drain of machines stops one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-node
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}-node}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}-gateway}
