apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-gateway
spec:
  serviceName: {{ .Release.Name }}-gateway
  replicas: {{ ternary .Values.gateways.count 0 (not .Values.restore) }}
  # No gateway waits for another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ .Release.Name }}-gateway}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}-gateway}
      {{- if .Values.setup }}
      # Gateways read the file only when they start.
      annotations: {{ .Values.gateways.podAnnotations | default dict | merge (dict "checksum/setup" (sha256sum .Values.setup)) | toJson }}
      {{- else if .Values.gateways.podAnnotations }}
      annotations: {{ toJson .Values.gateways.podAnnotations }}
      {{- end }}
    spec:
      # In a release named `ringfort`, the variables of Services would be mistaken for settings.
      enableServiceLinks: false
      automountServiceAccountToken: {{ ternary "false" "true" (not .Values.serviceAccountAudience) }}
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        {{- $id := .Values.userId | default 10001 }}
        {{- if ne (print $id) "auto" }}
        runAsUser: {{ toJson $id }}
        runAsGroup: {{ toJson $id }}
        fsGroup: {{ toJson $id }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.gateways.nodeSelector }}
      tolerations: {{ toJson .Values.gateways.tolerations }}
      {{- if .Values.gateways.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson .Values.gateways.topologySpreadConstraints }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if .Values.gateways.onePerMachine }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ .Release.Name }}-gateway}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ .Release.Name }}-gateway}
      initContainers:
        - name: shell
          image: {{ .Values.shellImage }}
          command: ["cp", "/bin/busybox", "/shell/busybox"]
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A ResourceQuota demands them of every container. They add nothing to the pod's total, because this one ends first.
          resources: {{ toJson .Values.gateways.resources }}
          volumeMounts:
            - {name: shell, mountPath: /shell}
      containers:
        - name: gateway
          image: "{{ .Values.image }}:{{ .Values.imageTag | default .Chart.AppVersion }}"
          command: ["/shell/busybox", "sh", "/script/start.sh", "gateway"]
          securityContext: *confined
          env:
            - name: RINGFORT_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # A subfolder, because the volume may contain lost+found.
            - {name: RINGFORT_DATA, value: /data/ringfort}
            - {name: RINGFORT_LISTEN, value: "[::]:9000"}
            - {name: RINGFORT_ADMIN_LISTEN, value: "[::]:9011"}
            - {name: PATH, value: "/usr/bin:/shell"}
            - {name: KEYS, value: /keys}
            - {name: RINGFORT_ADMIN_TOKEN_FILE, value: /keys/admin-token}
            - {name: NODE, value: {{ .Release.Name }}-node}
            # Not a value of the template, or adding a node would restart every pod.
            - name: NODES
              valueFrom: {configMapKeyRef: {name: {{ .Release.Name }}-script, key: nodes}}
            - {name: RINGFORT_REGION, value: {{ toJson .Values.region }}}
            # Time for the Service to leave the pod out.
            - {name: RINGFORT_DRAIN_DELAY, value: 5s}
            {{- if .Values.tlsSecret }}
            - {name: RINGFORT_TLS_CERT, value: /tls/tls.crt}
            - {name: RINGFORT_TLS_KEY, value: /tls/tls.key}
            {{- end }}
            {{- if .Values.setup }}
            - {name: RINGFORT_SETUP, value: /setup/setup.yaml}
            {{- end }}
            {{- if .Values.serviceAccountAudience }}
            - {name: RINGFORT_OIDC_KUBERNETES, value: {{ toJson .Values.serviceAccountAudience }}}
            {{- end }}
            {{- if .Values.zoneFrom }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: {{ toJson .Values.zoneFrom }}}}
            {{- end }}
            {{- range .Values.gateways.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9011}
          # Until the process runs, it may wait for others.
          startupProbe:
            httpGet: {path: /health/live, port: admin{{ if .Values.tlsSecret }}, scheme: HTTPS{{ end }} }
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health/live, port: admin{{ if .Values.tlsSecret }}, scheme: HTTPS{{ end }} }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: admin{{ if .Values.tlsSecret }}, scheme: HTTPS{{ end }} }
            periodSeconds: 5
          resources: {{ toJson .Values.gateways.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: shell, mountPath: /shell, readOnly: true}
            - {name: script, mountPath: /script, readOnly: true}
            - {name: keys, mountPath: /keys, readOnly: true}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .Values.setup }}
            - {name: setup, mountPath: /setup, readOnly: true}
            {{- end }}
            {{- if .Values.setupSecret }}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- end }}
      volumes:
        {{- if .Values.setup }}
        - name: setup
          secret:
            secretName: {{ .Release.Name }}-setup
            defaultMode: 0440
        {{- end }}
        {{- if .Values.setupSecret }}
        - name: secrets
          secret:
            secretName: {{ toJson .Values.setupSecret }}
            defaultMode: 0440
        {{- end }}
        {{- if .Values.tlsSecret }}
        - name: tls
          secret:
            secretName: {{ toJson .Values.tlsSecret }}
            defaultMode: 0440
        {{- end }}
        - {name: shell, emptyDir: {}}
        - name: script
          configMap: {name: {{ .Release.Name }}-script}
        - name: keys
          secret:
            secretName: {{ .Values.secret | default (print .Release.Name "-keys") }}
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- if .Values.storageClass }}
        storageClassName: {{ .Values.storageClass }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.gateways.storage | default "100Mi" }}}
