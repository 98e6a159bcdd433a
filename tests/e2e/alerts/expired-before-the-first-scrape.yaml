# A new leader has found the sessions expired; another one counted an expiry long ago. Written, not recorded.
rule_files: [../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'zoobridge_leading{job="zoobridge"}', values: '1+0x80'}
      - {series: 'zoobridge_session_expiries_total{job="new"}', values: '1+0x80'}
      - {series: 'process_start_time_seconds{job="new"}', values: '0+0x80'}
      - {series: 'zoobridge_session_expiries_total{job="old"}', values: '1+0x80'}
      - {series: 'process_start_time_seconds{job="old"}', values: '-3600+0x80'}
    promql_expr_test:
      - expr: group by (alertname, job) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZoobridgeSessionExpired", job="new"}', value: 1}
