# The chart's backup CronJob succeeds every minute, as kube-state-metrics reports it from a real control plane.
# Recorded by tests/e2e/incidents.py.
rule_files: [../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'connection_rejected{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'connection_rejected{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'connection_rejected{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'digest_mismatches_count{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'digest_mismatches_count{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'digest_mismatches_count{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'fsynctime_count{instance="server-1", job="zoobridge", namespace="quiet"}', values: '41+0x2 43 44 46+0x1 48+0x1 50+0x1 52+0x1 54+0x1 56+0x1 58+0x1 60+0x1 62+0x1 64+0x1 66+0x1 68+0x1 70+0x1 72+0x1 74+0x1 76+0x1 78+0x1 80+0x1 82+0x1 84+0x1 86+0x1 88+0x1 90+0x1 92+0x1 94+0x1 96+0x1 98+0x1 100+0x1'}
      - {series: 'fsynctime_count{instance="server-2", job="zoobridge", namespace="quiet"}', values: '41+0x1 42 43 44 46+0x1 48+0x1 50+0x1 52+0x1 54+0x1 56+0x1 58+0x1 60+0x1 62+0x1 64+0x1 66+0x1 68+0x1 70+0x1 72+0x1 74+0x1 76+0x1 78+0x1 80+0x1 82+0x1 84+0x1 86+0x1 88+0x1 90+0x1 92+0x1 94+0x1 96+0x1 98+0x1 100+0x1'}
      - {series: 'fsynctime_count{instance="server-3", job="zoobridge", namespace="quiet"}', values: '40+0x1 42+0x1 44 45+0x1 47+0x1 49+0x1 51+0x1 53+0x1 55+0x1 57+0x1 59+0x1 61+0x1 63+0x1 65+0x1 67+0x1 69+0x1 71+0x1 73+0x1 75+0x1 77+0x1 78+0x1 80+0x1 82+0x1 84+0x1 86+0x1 88+0x1 90+0x1 92+0x1 94+0x1 96+0x1 98+0x1'}
      - {series: 'fsynctime_sum{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x36 1+0x23'}
      - {series: 'fsynctime_sum{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x26 1+0x33'}
      - {series: 'fsynctime_sum{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x20 2+0x27 4+0x11'}
      - {series: 'kube_cronjob_created{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="quiet"}', values: '-2+0x60'}
      - {series: 'kube_cronjob_created{cronjob="zookeeper-maintenance", instance="exporter", job="kube-state-metrics", namespace="quiet"}', values: '-2+0x60'}
      - {series: 'kube_cronjob_next_schedule_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="quiet"}', values: '1 61+0x3 121+0x3 181+0x3 241+0x3 301+0x3 361+0x3 421+0x3 481+0x3 541+0x3 601+0x3 661+0x3 721+0x3 781+0x3 841+0x3 901+0x3'}
      - {series: 'kube_cronjob_status_last_schedule_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="quiet"}', values: '_x1 1+0x3 61+0x3 121+0x3 181+0x3 241+0x3 301+0x3 361+0x3 421+0x3 481+0x3 541+0x3 601+0x3 661+0x3 721+0x3 781+0x3 841+0x3'}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="zookeeper-backup", instance="exporter", job="kube-state-metrics", namespace="quiet"}', values: '_x1 2+0x3 62+0x3 122+0x3 182+0x3 242+0x3 302+0x3 362+0x3 422+0x3 482+0x3 542+0x3 602+0x3 662+0x3 722+0x3 782+0x3 842+0x3'}
      - {series: 'out_of_ensemble{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'out_of_ensemble{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'out_of_ensemble{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_bindings_unequal{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_config_refused{instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="binding", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="import", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="pod", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="secret", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="state", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_failing_writes{ensemble="default", instance="bridge-0", job="zoobridge", object="znode", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_held_deletions{ensemble="default", instance="bridge-0", job="zoobridge", kind="binding", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_held_deletions{ensemble="default", instance="bridge-0", job="zoobridge", kind="endpoints", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_held_deletions{ensemble="default", instance="bridge-0", job="zoobridge", kind="import", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_held_deletions{ensemble="default", instance="bridge-0", job="zoobridge", kind="rules", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_imported_services{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_imports_synced{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_leading{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_missing_znodes{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_pending{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_awaiting_vote{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_awaiting_vote{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_awaiting_vote{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-1", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-2", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_free_bytes{instance="server-3", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20873216+0x46 20807680+0x13'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-1", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-2", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_disk_size_bytes{instance="server-3", job="zoobridge", key="dataDir", namespace="quiet"}', values: '20971520+0x60'}
      - {series: 'zoobridge_server_missing_voters{instance="server-1", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_missing_voters{instance="server-2", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_missing_voters{instance="server-3", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-1", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-2", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_server_serving{instance="server-3", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-1", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-2", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_server_voting{instance="server-3", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_session_expiries_total{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_sessions_attached{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_sessions{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '1+0x60'}
      - {series: 'zoobridge_slice_to_znode_seconds_bucket{ensemble="default", instance="bridge-0", job="zoobridge", le="1", namespace="quiet"}', values: '0+0x2 1+0x1 2+0x1 3+0x1 4+0x1 5+0x1 6+0x1 7+0x1 8+0x1 9+0x1 10+0x1 11+0x1 12+0x1 13+0x1 14+0x1 15+0x1 16+0x1 17+0x1 18+0x1 19+0x1 20+0x1 21+0x1 22+0x1 23+0x1 24+0x1 25+0x1 26+0x1 27+0x1 28+0x1 29+0x1'}
      - {series: 'zoobridge_slice_to_znode_seconds_count{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '0+0x2 1+0x1 2+0x1 3+0x1 4+0x1 5+0x1 6+0x1 7+0x1 8+0x1 9+0x1 10+0x1 11+0x1 12+0x1 13+0x1 14+0x1 15+0x1 16+0x1 17+0x1 18+0x1 19+0x1 20+0x1 21+0x1 22+0x1 23+0x1 24+0x1 25+0x1 26+0x1 27+0x1 28+0x1 29+0x1'}
      - {series: 'zoobridge_watch_errors_total{ensemble="default", instance="bridge-0", job="zoobridge", kind="EndpointSlice", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_watch_errors_total{ensemble="default", instance="bridge-0", job="zoobridge", kind="Lease", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_watch_errors_total{ensemble="default", instance="bridge-0", job="zoobridge", kind="Node", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_watch_errors_total{ensemble="default", instance="bridge-0", job="zoobridge", kind="Pod", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_watch_errors_total{ensemble="default", instance="bridge-0", job="zoobridge", kind="Service", namespace="quiet"}', values: '0+0x60'}
      - {series: 'zoobridge_znodes{ensemble="default", instance="bridge-0", job="zoobridge", namespace="quiet"}', values: '10+0x60'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[15m]))
        eval_time: 15m
        exp_samples:
          []
