# The template for `kubectl create job --from=cronjob/zoobridge-uninstall`; docs/operations/deployment.md has the steps. It never
# runs by itself: it is suspended, and its date is the 30th of February. It is a CronJob because the template of a Job
# cannot change: the API server would refuse the next image. If the bridge has files for ZooKeeper, such as a password
# or a certificate, mount them here too.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: zoobridge-uninstall
spec:
  suspend: true
  schedule: "0 0 30 2 *"
  jobTemplate:
    spec:
      # It refuses while a replica has the Lease, so the first attempts may be too early.
      backoffLimit: 6
      template:
        metadata:
          labels: {app: zoobridge-uninstall}
        spec:
          serviceAccountName: zoobridge-operator
          enableServiceLinks: false
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: uninstall
              image: zoobridge:0.8.0
              terminationMessagePolicy: FallbackToLogsOnError
              args: [uninstall, --config, /etc/zoobridge/zoobridge.yaml, --yes]
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              resources:
                requests: {cpu: 50m, memory: 64Mi}
                limits: {memory: 512Mi}
              volumeMounts:
                - {name: config, mountPath: /etc/zoobridge, readOnly: true}
          volumes:
            - {name: config, configMap: {name: zoobridge-config}}
