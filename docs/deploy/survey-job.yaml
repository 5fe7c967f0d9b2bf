# Surveys a new volume. docs/guides/run-in-a-container.md has the steps.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ackmark-survey-data
spec:
  # Give it your brokers' class and size: a cloud volume's speed can depend on both.
  # storageClassName: fast
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ackmark-survey-results
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: ackmark-survey
spec:
  # A verdict of FAILS is an answer, and must not be retried.
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      # A stopped survey stores what it has, and deletes its data.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: ackmark
          image: ackmark:0.1.0
          command: [ackmark, survey, /data, --out=/results]
          # There is no CPU limit, because throttling would show as latency.
          resources:
            requests: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: results, mountPath: /results}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: ackmark-survey-data}
        - name: results
          persistentVolumeClaim: {claimName: ackmark-survey-results}
