# The jobs name the days that are left, and the lifetime. Written, not recorded.
rule_files: [../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'zoobridge_leading{job="zoobridge"}', values: '1+0x80'}
      - {series: 'zoobridge_certificate_expiry_timestamp_seconds{job="0-of-0"}', values: '0+0x80'}
      - {series: 'zoobridge_certificate_lifetime_seconds{job="0-of-0"}', values: '0+0x80'}
      - {series: 'zoobridge_certificate_expiry_timestamp_seconds{job="29-of-365"}', values: '2505600+0x80'}
      - {series: 'zoobridge_certificate_lifetime_seconds{job="29-of-365"}', values: '31536000+0x80'}
      - {series: 'zoobridge_certificate_expiry_timestamp_seconds{job="31-of-365"}', values: '2678400+0x80'}
      - {series: 'zoobridge_certificate_lifetime_seconds{job="31-of-365"}', values: '31536000+0x80'}
      - {series: 'zoobridge_server_certificate_expiry_timestamp_seconds{job="17-of-90"}', values: '1468800+0x80'}
      - {series: 'zoobridge_server_certificate_lifetime_seconds{job="17-of-90"}', values: '7776000+0x80'}
      - {series: 'zoobridge_server_certificate_expiry_timestamp_seconds{job="19-of-90"}', values: '1641600+0x80'}
      - {series: 'zoobridge_server_certificate_lifetime_seconds{job="19-of-90"}', values: '7776000+0x80'}
    promql_expr_test:
      - expr: group by (alertname, job) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZoobridgeCertificateExpiring", job="29-of-365"}', value: 1}
          - {labels: '{alertname="ZoobridgeCertificateExpiring", job="17-of-90"}', value: 1}
