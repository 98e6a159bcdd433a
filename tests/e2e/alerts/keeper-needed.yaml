# Each job is one incident of a bridge that has keepers. Written, not recorded.
rule_files: [../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'zoobridge_leading{job="zoobridge"}', values: '1+0x80'}
      - {series: 'zoobridge_keeper_remaining_seconds{job="failover"}', values: '0 3600 0+0x78'}
      - {series: 'zoobridge_keeper_remaining_seconds{job="crash-loop"}', values: '0 3600 0 3600 3585 0 3600-15x74'}
      - {series: 'zoobridge_keeper_ready{job="one-blocked", instance="a"}', values: '0+0x80'}
      - {series: 'zoobridge_keeper_ready{job="one-blocked", instance="b"}', values: '1+0x80'}
      - {series: 'zoobridge_keeper_ready{job="all-blocked", instance="a"}', values: '0+0x80'}
      - {series: 'zoobridge_keeper_ready{namespace="all-gone", instance="a"}', values: '1 1 stale'}
      - {series: 'zoobridge_keeper_ready{job="replaced", instance="a"}', values: '1 1 stale'}
      - {series: 'zoobridge_keeper_ready{job="replaced", instance="b"}', values: '_x8 1+0x72'}
      - {series: 'kube_deployment_status_replicas_available{namespace="pending", deployment="zoobridge-keeper"}', values: '0+0x80'}
    promql_expr_test:
      - expr: group by (alertname, job, namespace) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZoobridgeKeeperActive", job="crash-loop"}', value: 1}
          - {labels: '{alertname="ZoobridgeKeeperNotReady", job="all-blocked"}', value: 1}
          - {labels: '{alertname="ZoobridgeKeeperNotReady", namespace="all-gone"}', value: 1}
          - {labels: '{alertname="ZoobridgeKeeperNotReady", namespace="pending"}', value: 1}
