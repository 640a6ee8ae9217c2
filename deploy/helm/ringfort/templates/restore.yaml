{{- range $number := until (int .Values.nodes.count) }}
{{- if $.Values.restore }}
---
# Not an init container, which would restore the volume again at every restart.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot change, so each revision has its own.
  name: {{ $.Release.Name }}-restore-{{ $.Release.Revision }}-{{ $number }}
  labels: {app: {{ $.Release.Name }}-restore}
spec:
  # The first attempts fail if the node is still stopping. Four retries span 150 seconds.
  backoffLimit: 4
  template:
    metadata:
      labels: {app: {{ $.Release.Name }}-restore}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        {{- $id := $.Values.userId | default 10001 }}
        {{- if ne (print $id) "auto" }}
        runAsUser: {{ toJson $id }}
        runAsGroup: {{ toJson $id }}
        fsGroup: {{ toJson $id }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      imagePullSecrets: {{ toJson $.Values.imagePullSecrets }}
      nodeSelector: {{ toJson $.Values.nodes.nodeSelector }}
      tolerations: {{ toJson $.Values.nodes.tolerations }}
      initContainers:
        - name: shell
          image: {{ $.Values.shellImage }}
          command: ["cp", "/bin/busybox", "/shell/busybox"]
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{ toJson $.Values.nodes.resources }}
          volumeMounts:
            - {name: shell, mountPath: /shell}
      # A new volume may stay on the machine of its first pod, so the Jobs spread as the nodes would.
      {{- if $.Values.nodes.topologySpreadConstraints }}
      {{- $nodes := toJson (print $.Release.Name "-node") }}
      {{- $jobs := toJson (print $.Release.Name "-restore") }}
      topologySpreadConstraints: {{ toJson $.Values.nodes.topologySpreadConstraints | replace $nodes $jobs }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if include "ringfort.onePerMachine" $ }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $.Release.Name }}-restore}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $.Release.Name }}-restore}
      containers:
        - name: restore
          image: "{{ $.Values.image }}:{{ $.Values.imageTag | default $.Chart.AppVersion }}"
          command: ["/shell/busybox", "sh", "/script/restore.sh", {{ toJson $.Values.restore }}]
          {{- if $.Values.restoreFlags }}
          args: {{ toJson $.Values.restoreFlags }}
          {{- end }}
          securityContext: *confined
          env:
            - {name: RINGFORT_DATA, value: /data/ringfort}
            - {name: PATH, value: "/usr/bin:/shell"}
          resources: {{ toJson $.Values.nodes.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: shell, mountPath: /shell, readOnly: true}
            - {name: script, mountPath: /script, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $.Release.Name }}-node-{{ $number }}}
        - {name: shell, emptyDir: {}}
        - name: script
          configMap: {name: {{ $.Release.Name }}-script}
{{- end }}
{{- end }}
