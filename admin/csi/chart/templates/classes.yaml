{{- range $name, $class := .Values.storageClasses }}
{{- if kindIs "map" $class }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote $name }}
  labels: {{- include "pstorage.labels" $ | nindent 4 }}
  {{- if $class.default }}
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
  {{- end }}
provisioner: {{ include "pstorage.driver" $ }}
allowVolumeExpansion: true
volumeBindingMode: Immediate
reclaimPolicy: {{ $class.reclaimPolicy | default "Delete" }}
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
parameters:
  csi.storage.k8s.io/fstype: {{ $class.fsType | default "ext4" }}
  {{- range $key, $value := $class.parameters }}
  {{- /* Without toJson, a large number would be printed with an exponent. */}}
  {{ $key }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- $kinds := dict "VolumeSnapshotClass" "snapshot.storage.k8s.io/v1" "VolumeGroupSnapshotClass" "groupsnapshot.storage.k8s.io/v1" }}
{{- range $kind, $api := $kinds }}
{{- if and $.Values.snapshots.enabled ($.Capabilities.APIVersions.Has $api) }}
---
apiVersion: {{ $api }}
kind: {{ $kind }}
metadata:
  name: {{ quote $.Values.snapshots.className }}
  labels: {{- include "pstorage.labels" $ | nindent 4 }}
driver: {{ include "pstorage.driver" $ }}
deletionPolicy: {{ $.Values.snapshots.deletionPolicy }}
{{- end }}
{{- end }}
