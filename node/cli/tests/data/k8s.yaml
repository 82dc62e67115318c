# The CronJobs of a shop, as `kubectl get cronjobs -A -o yaml` and three repositories hold them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
data:
  key: value
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-backup
  namespace: shop
  uid: 3e3ff8d0-6ea1-4cc0-a7b3-7c3fbb7dbb4d
  resourceVersion: "81273"
  creationTimestamp: "2024-05-04T09:00:00Z"
  labels:
    app.kubernetes.io/name: backup
    team: platform
  annotations:
    owner: ops@example.com
    kubectl.kubernetes.io/last-applied-configuration: |
      {"apiVersion":"batch/v1"}
spec:
  schedule: "30 2 * * *"
  timeZone: Europe/Berlin
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 1
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: backup
    spec:
      activeDeadlineSeconds: 1800
      backoffLimit: 2
      ttlSecondsAfterFinished: 3600
      template:
        metadata:
          annotations:
            sidecar.istio.io/inject: "false"
        spec:
          restartPolicy: OnFailure
          serviceAccountName: backup
          initContainers:
            - name: wait
              image: busybox:1.36
              command: [sh, -c, "until nc -z db 5432; do sleep 1; done"]
          containers:
            - name: backup
              image: registry.example/backup:4.2
              command: ["/bin/backup"]
              args: ["--full", "--keep", "30"]
              workingDir: /srv
              env:
                - name: PGHOST
                  value: db
                - name: PGPASSWORD
                  valueFrom: {secretKeyRef: {name: db, key: password}}
              resources:
                requests: {cpu: 500m, memory: 256Mi}
              volumeMounts:
                - {name: data, mountPath: /data}
          volumes:
            - name: data
              persistentVolumeClaim: {claimName: backup}
status:
  lastScheduleTime: "2026-11-30T01:30:00Z"
---
apiVersion: v1
kind: List
metadata:
  resourceVersion: ""
items:
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: sync, namespace: shop}
    spec:
      schedule: "*/5 * * * *"
      suspend: true
      concurrencyPolicy: Replace
      jobTemplate:
        spec:
          parallelism: 2
          template:
            spec:
              containers:
                - {name: sync, image: "shop/sync:1"}
  - apiVersion: batch/v1beta1
    kind: CronJob
    metadata: {name: report, namespace: billing}
    spec:
      schedule: "CRON_TZ=Asia/Tokyo 0 6 */2 * MON"
      startingDeadlineSeconds: 100
      jobTemplate:
        spec:
          backoffLimit: 0
          activeDeadlineSeconds: 7200
          template:
            spec:
              containers:
                - {name: report, image: "billing/report:9"}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
---
apiVersion: batch/v1
kind: CronJobList
items:
  - metadata: {name: sync, namespace: shop}
    spec:
      schedule: "@every 90m"
      startingDeadlineSeconds: 30
      jobTemplate: {spec: {template: {spec: {containers: [{name: again, image: "shop/sync:2"}]}}}}
  - metadata: {name: never, namespace: shop}
    spec:
      schedule: "0 0 31 2 *"
      jobTemplate: {spec: {template: {spec: {containers: []}}}}
