# Three members of kv_store. docs/operations/deploy.md explains the settings, and how to make the Secret kv.

# Members find each other here, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: kv
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: kv
  ports:
    - {name: raft, port: 5001, targetPort: raft}
    - {name: http, port: 8001, targetPort: http}
---
# Clients reach the ready members here.
apiVersion: v1
kind: Service
metadata:
  name: kv-client
spec:
  selector:
    app: kv
  ports:
    - {name: http, port: 8001, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: kv
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
spec:
  serviceName: kv
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready before all three have run
  updateStrategy:
    type: OnDelete # a new template stops no pod: update.sh does that
    rollingUpdate: null # clears the default of an existing StatefulSet, which OnDelete does not allow
  selector:
    matchLabels:
      app: kv
  template:
    metadata:
      labels:
        app: kv
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: kv
      containers:
        - name: kv
          image: kv-store:dev
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: RAFTCTL_TOKEN # for kubectl exec
              valueFrom:
                secretKeyRef: {name: kv, key: token}
          args:
            - -id=$(POD_NAME)
            - -raft=$(POD_NAME).kv.$(POD_NAMESPACE).svc:5001
            - -http=$(POD_NAME).kv.$(POD_NAMESPACE).svc:8001
            - -listen=0.0.0.0
            - -key-file=/secrets/key
            - -token-file=/secrets/token
            - -join=kv-0=kv-0.kv.$(POD_NAMESPACE).svc:5001,kv-1=kv-1.kv.$(POD_NAMESPACE).svc:5001,kv-2=kv-2.kv.$(POD_NAMESPACE).svc:5001
            - -data=/data
          ports:
            - {name: raft, containerPort: 5001}
            - {name: http, containerPort: 8001}
          readinessProbe:
            httpGet: {path: /raft/readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /raft/healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: kv, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
