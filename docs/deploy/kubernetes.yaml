# A controller, three brokers on local volumes, and a load that measures them.
# docs/guides/run-in-a-container.md says how it is used.
# Every broker is on a node of its own, and is in the rack of that node's name.
apiVersion: v1
kind: Namespace
metadata:
  name: ackmark
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ackmark
  namespace: ackmark
data:
  # Nodes are told addresses, not names: their own is the pod's, the controller's its service's.
  controller.sh: |
    cat > controller.toml <<FILE
    node_id = 100
    cluster_id = "kubernetes"
    listen = "$POD_IP:9093"
    metrics_listen = "$POD_IP:9644"
    data_dir = "metadata"
    FILE
    exec ackmark controller --config controller.toml
  broker.sh: |
    cat > broker.toml <<FILE
    node_id = $((${POD_NAME##*-} + 1))
    cluster_id = "kubernetes"
    listen = "$POD_IP:9092"
    metrics_listen = "$POD_IP:9644"
    controllers = "$ACKMARK_CONTROLLER_SERVICE_HOST:9093"
    rack = "$NODE_NAME"
    data_dir = "logs"
    [log]
    durability = "fsync"
    FILE
    exec ackmark broker --config broker.toml
  workload.toml: |
    name = "kubernetes"
    [load]
    duration = "30s"
    repeats = 2
    [matrix]
    acks = [1, "all"]
    durability = ["fsync"]
    rate = ["1000/s"]
---
# Before the pods that find it in their environment.
apiVersion: v1
kind: Service
metadata:
  name: ackmark-controller
  namespace: ackmark
spec:
  selector:
    app: ackmark-controller
  ports:
    - name: controller
      port: 9093
---
apiVersion: v1
kind: Service
metadata:
  name: ackmark-broker
  namespace: ackmark
spec:
  clusterIP: None
  selector:
    app: ackmark-broker
  ports:
    - name: kafka
      port: 9092
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ackmark-controller
  namespace: ackmark
spec:
  serviceName: ackmark-controller
  replicas: 1
  selector:
    matchLabels:
      app: ackmark-controller
  template:
    metadata:
      labels:
        app: ackmark-controller
    spec:
      containers:
        - name: controller
          image: ackmark:0.1.0
          command: [sh, /config/controller.sh]
          workingDir: /data
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - name: controller
              containerPort: 9093
            - name: metrics
              containerPort: 9644
          readinessProbe:
            tcpSocket:
              port: controller
            periodSeconds: 5
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
      volumes:
        - name: config
          configMap:
            name: ackmark
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: local-storage
        resources:
          requests:
            storage: 20Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ackmark-broker
  namespace: ackmark
spec:
  serviceName: ackmark-broker
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: ackmark-broker
  template:
    metadata:
      labels:
        app: ackmark-broker
    spec:
      # Closing the logs of many partitions takes its time.
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: ackmark-broker
      containers:
        - name: broker
          image: ackmark:0.1.0
          command: [sh, /config/broker.sh]
          workingDir: /data
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - name: kafka
              containerPort: 9092
            - name: metrics
              containerPort: 9644
          # A broker listens once its logs are recovered, which takes minutes if they are long and were not
          # closed.
          startupProbe:
            tcpSocket:
              port: kafka
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            tcpSocket:
              port: kafka
            periodSeconds: 5
          # Whole CPUs, asked for as they are limited, are a pod's alone under the static CPU manager.
          resources:
            requests:
              cpu: "2"
              memory: 2Gi
            limits:
              cpu: "2"
              memory: 2Gi
          # The default profile of container runtimes forbids io_uring.
          securityContext:
            seccompProfile:
              type: Unconfined
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
      volumes:
        - name: config
          configMap:
            name: ackmark
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: local-storage
        resources:
          requests:
            storage: 20Gi
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ackmark-results
  namespace: ackmark
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: ackmark-drive
  namespace: ackmark
spec:
  # It fails until the brokers are there.
  backoffLimit: 10
  template:
    metadata:
      labels:
        app: ackmark-drive
    spec:
      restartPolicy: Never
      containers:
        - name: drive
          image: ackmark:0.1.0
          command:
            - ackmark
            - drive
            - /config/workload.toml
            - --bootstrap=ackmark-broker:9092
            - --out=/results
          securityContext:
            seccompProfile:
              type: Unconfined
          volumeMounts:
            - name: config
              mountPath: /config
            - name: results
              mountPath: /results
      volumes:
        - name: config
          configMap:
            name: ackmark
        - name: results
          persistentVolumeClaim:
            claimName: ackmark-results
