{{- $sidecars := dict
  "provisioner" (list "--extra-create-metadata" "--default-fstype=ext4")
  "attacher" (list)
  "resizer" (list "--handle-volume-inuse-error=false") }}
{{- if .Values.snapshots.enabled }}
{{- $_ := set $sidecars "snapshotter" (list "--extra-create-metadata") }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: pstorage-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pstorage.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {{- include "pstorage.selector" "controller" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pstorage.selector" "controller" | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: driver
    spec:
      serviceAccountName: pstorage-controller
      priorityClassName: system-cluster-critical
      hostNetwork: {{ .Values.controller.hostNetwork }}
      dnsPolicy: Default
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") .Values.controller.nodeSelector | toJson }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      {{- if .Values.controller.hostNetwork }}
      # The sidecars elect their leaders by host name, which the pods of one node would share.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "pstorage.selector" "controller" | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- include "pstorage.selector" "controller" | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: driver
          {{- include "pstorage.image" . | nindent 10 }}
          args:
            - csi
            - --services=controller
            - --endpoint=unix:///csi/csi.sock
            {{- include "pstorage.flags" . | nindent 12 }}
          securityContext: {{- include "pstorage.unprivileged" . | nindent 12 }}
          livenessProbe: {{- include "pstorage.livenessProbe" (list "pstorage" "csi" "--probe" "--endpoint=unix:///csi/csi.sock") | nindent 12 }}
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            {{- include "pstorage.mounts" . | nindent 12 }}
        {{- range $name, $flags := $sidecars }}
        - name: {{ $name }}
          image: {{ get $.Values.sidecars $name | quote }}
          imagePullPolicy: {{ $.Values.imagePullPolicy }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            - --retry-interval-max=30s
            {{- range $flags }}
            - {{ . }}
            {{- end }}
          securityContext: {{- include "pstorage.unprivileged" . | nindent 12 }}
          resources: {{ toJson $.Values.sidecars.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        {{- end }}
      volumes:
        - name: token
          secret:
            secretName: {{ .Values.cluster.tokenSecret | quote }}
            defaultMode: 0440
            items: [{key: controller, path: token}]
        # The key of the role admin never reaches a node's disk. Each new pod joins again.
        - {name: config, emptyDir: {medium: Memory}}
        - {name: state, emptyDir: {medium: Memory}}
        - {name: run, emptyDir: {medium: Memory}}
        - {name: socket, emptyDir: {medium: Memory}}
