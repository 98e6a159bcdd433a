# The namespace's quota no longer admits the pods of the backup Job.
# Recorded by tests/e2e/incidents.py.
rule_files: [../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'fsynctime_count{instance="server-1", job="zoobridge", namespace="sick"}', values: '41+0x2 43 44 46 48+0x2 50+0x1 52+0x1 54+0x1 56+0x1 58+0x1 60+0x1 62+0x1 64+0x1 66+0x1 68+0x1 70+0x1 72+0x1 74+0x1 76+0x1 78+0x1 80+0x1 82+0x1 84+0x1 86+0x1 88+0x1 89+0x1 91+0x1 93+0x1 95+0x1 97+0x1 99+0x1'}
      - {series: 'fsynctime_count{instance="server-2", job="zoobridge", namespace="sick"}', values: '41+0x1 43+0x1 44 46 48+0x2 50+0x1 52+0x1 54+0x1 56+0x1 58+0x1 60+0x1 62+0x1 64+0x1 66+0x1 68+0x1 70+0x1 72+0x1 74+0x1 76+0x1 78+0x1 80+0x1 82+0x1 84+0x1 86+0x1 88+0x1 90+0x1 92+0x1 94+0x1 96+0x1 98+0x1 100+0x1'}
      - {series: 'fsynctime_count{instance="server-3", job="zoobridge", namespace="sick"}', values: '41+0x1 43+0x1 44 46 48+0x2 50+0x1 52+0x1 54+0x1 56+0x1 58+0x1 60+0x1 62+0x1 64+0x1 66+0x1 68+0x1 70+0x1 72+0x1 74+0x1 76+0x1 78+0x1 80+0x1 81+0x1 83+0x1 85+0x1 87+0x1 89+0x1 91+0x1 93+0x1 95+0x1 97+0x1 99+0x1'}
      - {series: 'fsynctime_sum{instance="server-1", job="zoobridge", namespace="sick"}', values: '0+0x30 1+0x29'}
      - {series: 'fsynctime_sum{instance="server-2", job="zoobridge", namespace="sick"}', values: '0+0x32 1+0x27'}
      - {series: 'fsynctime_sum{instance="server-3", job="zoobridge", namespace="sick"}', values: '0+0x20 1+0x37 2+0x1'}
      - {series: 'kube_cronjob_created{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="sick"}', values: '-1+0x60'}
      - {series: 'kube_cronjob_created{cronjob="zookeeper-maintenance", instance="exporter", job="kube-state-metrics", namespace="sick"}', values: '-1+0x60'}
      - {series: 'kube_cronjob_next_schedule_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="sick"}', values: '2 62+0x3 122+0x3 182+0x51'}
      - {series: 'kube_cronjob_status_last_schedule_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="sick"}', values: '_x1 2+0x3 62+0x3 122+0x51'}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="sick"}', values: '_x1 3+0x3 63+0x55'}
      - {series: 'zoobridge_imported_services{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_imports_synced{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_leading{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-1", job="zoobridge", key="dataDir", namespace="sick"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-2", job="zoobridge", key="dataDir", namespace="sick"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-3", job="zoobridge", key="dataDir", namespace="sick"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-1", job="zoobridge", key="dataDir", namespace="sick"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-2", job="zoobridge", key="dataDir", namespace="sick"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-3", job="zoobridge", key="dataDir", namespace="sick"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-1", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-2", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-3", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-1", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-2", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-3", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_sessions_attached{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_sessions{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '1+0x60'}
      - {series: 'zoobridge_slice_to_znode_seconds_bucket{ensemble="default", instance="bridge-0", job="zoobridge", le="1", namespace="sick"}', values: '0+0x2 1+0x1 2 3+0x2 4+0x1 5+0x1 6+0x1 7+0x1 8+0x1 9+0x1 10+0x1 11+0x1 12+0x1 13+0x1 14+0x1 15+0x1 16+0x1 17+0x1 18+0x1 19+0x1 20+0x1 21+0x1 22+0x1 23+0x1 24+0x1 25+0x1 26+0x1 27+0x1 28+0x1 29+0x1'}
      - {series: 'zoobridge_slice_to_znode_seconds_count{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '0+0x2 1+0x1 2 3+0x2 4+0x1 5+0x1 6+0x1 7+0x1 8+0x1 9+0x1 10+0x1 11+0x1 12+0x1 13+0x1 14+0x1 15+0x1 16+0x1 17+0x1 18+0x1 19+0x1 20+0x1 21+0x1 22+0x1 23+0x1 24+0x1 25+0x1 26+0x1 27+0x1 28+0x1 29+0x1'}
      - {series: 'zoobridge_znodes{ensemble="default", instance="bridge-0", job="zoobridge", namespace="sick"}', values: '10+0x60'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ZoobridgeBackupOld"}', value: 1}
