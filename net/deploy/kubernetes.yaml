# Generated from the chart by net/deploy/render. `helm install` needs none of these steps:
#
#   kubectl create secret generic holdfast-token --from-literal=token=$(openssl rand -hex 32)
#   kubectl create configmap holdfast-bootstrap --from-literal=cluster_state=new
#   kubectl apply -f kubernetes.yaml
#   kubectl rollout status statefulset/holdfast
#   kubectl delete configmap holdfast-bootstrap
#   kubectl exec -it holdfast-0 -- holdfast user add alice --admin
#   kubectl exec holdfast-0 -- holdfast cluster rules --join voter --replace-after 60 --check-owners on --rebalance-on-join on --ready-after-sweep on
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: holdfast}
---
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  labels: {app: holdfast}
spec:
  # Members must resolve each other before any of them is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: holdfast}
  ports:
    - {name: peers, port: 7700}
    - {name: http, port: 7600}
---
apiVersion: v1
kind: Service
metadata:
  name: holdfast-http
  labels: {app: holdfast}
spec:
  selector: {app: holdfast}
  ports:
    - {name: http, port: 7600}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  serviceName: holdfast
  # Scale by editing this number. Do not use `kubectl scale`: the next `kubectl apply` would undo it and stop voters.
  # Before you lower it by one, run `holdfast cluster leave --drain` for the pod with the highest number.
  # That runs `holdfast node drain` first. Keep the pod's volume claim: it may have the last copy of a partition.
  replicas: 3
  # No pod becomes ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  # Only with the feature gate MaxUnavailableStatefulSet does a rollout wait for every unready pod.
  # The field maxUnavailable then defaults to 1. Without the gate, the API server would drop it.
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {app: holdfast}
  template:
    metadata:
      labels: {app: holdfast}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7600"
        prometheus.io/scheme: http
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app: holdfast
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 70
      containers:
        - name: holdfast
          image: holdfast:0.2.0
          imagePullPolicy: IfNotPresent
          resources: {"limits":{"memory":"1Gi"},"requests":{"cpu":"250m","memory":"256Mi"}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args: [serve]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: HOLDFAST_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # Without the config map the state is `existing`, and empty volumes never bootstrap a second cluster.
            - name: HOLDFAST_CLUSTER_STATE
              valueFrom:
                configMapKeyRef: {name: holdfast-bootstrap, key: cluster_state, optional: true}
            - {name: STOP_WAIT_SECONDS, value: "40"}
            - {name: HOLDFAST_DATA_DIR, value: "/data/holdfast"}
            - {name: HOLDFAST_HTTP_ADDR, value: "0.0.0.0:7600"}
            - {name: HOLDFAST_HTTP_ADVERTISE, value: "http://$(HOLDFAST_NAME).holdfast.$(NAMESPACE).svc:7600"}
            - {name: HOLDFAST_INITIAL_MEMBERS, value: "holdfast-0=holdfast-0.holdfast.$(NAMESPACE).svc:7700,holdfast-1=holdfast-1.holdfast.$(NAMESPACE).svc:7700,holdfast-2=holdfast-2.holdfast.$(NAMESPACE).svc:7700"}
            - {name: HOLDFAST_PEER_ADDR, value: "0.0.0.0:7700"}
            - {name: HOLDFAST_PEER_TOKEN_FILE, value: "/etc/holdfast/token"}
            - {name: HOME, value: "/home/holdfast"}
          ports:
            - {name: http, containerPort: 7600}
            - {name: peers, containerPort: 7700}
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 1
            failureThreshold: 60
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: "/readyz?voter", port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    # Services need time to stop sending requests here.
                    sleep 5
                    # The wait is short, because the member that is down may have been deleted too, and may never return.
                    limit=${STOP_WAIT_SECONDS:-40}
                    [ "$limit" -gt 0 ] || exit 0
                    timeout "$limit" sh -c '
                      needed() {
                        HOME=/nonexistent holdfast cluster can-stop "$HOLDFAST_NAME"
                        [ $? = 1 ]
                      }
                      # Pods that are deleted together decide one after the other.
                      sleep $((3 * ${HOLDFAST_NAME##*-}))
                      # Keep voting while another member is down. One check could fall into an election, so there are two.
                      while needed || { sleep 1; needed; }; do sleep 2; done
                    ' || [ $? = 124 ]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: home, mountPath: /home/holdfast}
            - {name: token, mountPath: /etc/holdfast, readOnly: true}
      volumes:
        # `holdfast login` saves its token here.
        - name: home
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        # Only `helm install` creates this secret. Otherwise see "Install from rendered manifests" in the manual.
        - name: token
          secret: {secretName: holdfast-token}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
