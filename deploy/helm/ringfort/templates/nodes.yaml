apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-node
spec:
  serviceName: {{ .Release.Name }}-node
  replicas: {{ ternary .Values.nodes.count 0 (not .Values.restore) }}
  # No node is ready before all first nodes have joined, or after a power cut before a majority is back.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ .Release.Name }}-node}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}-node}
      {{- if .Values.nodes.podAnnotations }}
      annotations: {{ toJson .Values.nodes.podAnnotations }}
      {{- end }}
    spec:
      # In a release named `ringfort`, the variables of Services would be mistaken for settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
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
      nodeSelector: {{ toJson .Values.nodes.nodeSelector }}
      tolerations: {{ toJson .Values.nodes.tolerations }}
      {{- if .Values.nodes.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson .Values.nodes.topologySpreadConstraints }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if include "ringfort.onePerMachine" . }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ .Release.Name }}-node}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ .Release.Name }}-node}
      initContainers:
        - name: shell
          image: {{ .Values.shellImage }}
          command: ["cp", "/bin/busybox", "/shell/busybox"]
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A ResourceQuota demands them of every container. They add nothing to the pod's total, because this one ends first.
          resources: {{ toJson .Values.nodes.resources }}
          volumeMounts:
            - {name: shell, mountPath: /shell}
      containers:
        - name: node
          image: "{{ .Values.image }}:{{ .Values.imageTag | default .Chart.AppVersion }}"
          command: ["/shell/busybox", "sh", "/script/start.sh", "node"]
          securityContext: *confined
          env:
            - name: RINGFORT_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # A subfolder, because the volume may contain lost+found.
            - {name: RINGFORT_DATA, value: /data/ringfort}
            - {name: RINGFORT_LISTEN, value: "[::]:9010"}
            - {name: RINGFORT_ADMIN_LISTEN, value: "[::]:9011"}
            - {name: PATH, value: "/usr/bin:/shell"}
            - {name: KEYS, value: /keys}
            # For `kubectl exec`.
            - {name: RINGFORT_ADMIN_ENDPOINT, value: "http://127.0.0.1:9011"}
            - {name: RINGFORT_ADMIN_TOKEN_FILE, value: /keys/admin-token}
            - {name: NODE, value: {{ .Release.Name }}-node}
            # Not a value of the template, or adding a node would restart every pod.
            - name: NODES
              valueFrom: {configMapKeyRef: {name: {{ .Release.Name }}-script, key: nodes}}
            - {name: RINGFORT_REPLICAS, value: "{{ .Values.replicas }}"}
            - {name: RINGFORT_PARTITIONS, value: "{{ .Values.partitions }}"}
            {{- if .Values.code }}
            - {name: RINGFORT_CODE, value: "{{ .Values.code }}"}
            {{- end }}
            {{- if .Values.nodes.indexStorage }}
            - {name: RINGFORT_INDEX_DIR, value: /index}
            {{- end }}
            {{- if .Values.zoneFrom }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: {{ toJson .Values.zoneFrom }}}}
            {{- end }}
            {{- range .Values.nodes.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: node, containerPort: 9010}
            - {name: admin, containerPort: 9011}
          # Until the process runs, it may wait for others.
          startupProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            # Time to catch up before an upgrade or a drain stops the next node. The node serves meanwhile. With `Parallel`, most
            # versions of Kubernetes ignore minReadySeconds.
            initialDelaySeconds: 90
            periodSeconds: 5
          resources: {{ toJson .Values.nodes.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.nodes.indexStorage }}
            - {name: index, mountPath: /index}
            {{- end }}
            - {name: shell, mountPath: /shell, readOnly: true}
            - {name: script, mountPath: /script, readOnly: true}
            - {name: keys, mountPath: /keys, readOnly: true}
      volumes:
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
          requests: {storage: {{ .Values.nodes.storage }}}
    {{- if .Values.nodes.indexStorage }}
    - metadata:
        name: index
      spec:
        accessModes: [ReadWriteOnce]
        {{- if .Values.nodes.indexStorageClass }}
        storageClassName: {{ .Values.nodes.indexStorageClass }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.nodes.indexStorage }}}
    {{- end }}
