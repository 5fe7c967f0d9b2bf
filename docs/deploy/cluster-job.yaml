# Checks a running Kafka cluster from two pods. docs/guides/run-in-a-container.md has the steps,
# which create the Secret and fill in the start time.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ackmark-cluster-results
spec:
  # Pods on several nodes need a class that they can share. For one pod, ReadWriteOnce will do.
  # storageClassName: nfs
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: ackmark-cluster
spec:
  completionMode: Indexed
  # The number of pods stands here twice, and at the end of --share.
  completions: 2
  parallelism: 2
  # No pod is retried. With backoffLimit instead, the first to fail would end the others.
  backoffLimitPerIndex: 0
  template:
    spec:
      restartPolicy: Never
      # A stopped pod deletes its topic, and retries that for 30 s.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {job-name: ackmark-cluster}
      containers:
        - name: ackmark
          image: ackmark:0.1.0
          # Relative paths in the properties then lead to the Secret's other files.
          workingDir: /login
          command:
            - ackmark
            - drive
            - --command-config=ackmark.properties
            - --need=50MB/s
            - --p99=20ms
            # All pods together write at most this much, counting every replica.
            # The brokers must have that much free space.
            - --max-write=20GB
            - --share=$(JOB_COMPLETION_INDEX)/2
            - --start-at=START_TIME
            - --out=/results
          # There is no CPU limit, because throttling would show as latency.
          resources:
            requests: {cpu: "2", memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: login, mountPath: /login, readOnly: true}
            - {name: results, mountPath: /results}
      volumes:
        - name: login
          secret: {secretName: ackmark-login}
        - name: results
          persistentVolumeClaim: {claimName: ackmark-cluster-results}
