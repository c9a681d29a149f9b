# For `promtool test rules`. Each alert needs a case in which it fires, and one in which it does not.
rule_files: [../../../../deploy/chart/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: one alert for a site that no other authority reaches, unless it is acknowledged
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_node_info{instance="depot", site="depot", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="dead", kind="site_away", severity="warning", state="open"}', values: '1x30'}
      - {series: 'portolan_problems{instance="depot", site="dead", kind="site_away", severity="warning", state="open"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="known", kind="site_away", severity="warning", state="acknowledged"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="far", kind="site_away", severity="warning", state="open"}', values: '1x30'}
      - {series: 'portolan_mesh_site_up{instance="hq", site="far"}', values: '0x30'}
      - {series: 'portolan_mesh_site_up{instance="depot", site="far"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="depot", kind="site_away", severity="warning", state="open"}', values: '1x30'}
      - {series: 'portolan_mesh_site_up{instance="depot", site="depot"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 0m, alertname: PortolanSiteOffline, exp_alerts: []}
      - eval_time: 1m
        alertname: PortolanSiteOffline
        exp_alerts:
          - exp_labels: {mesh: m, site: dead, kind: site_away, severity: critical}
            exp_annotations: {summary: "dead is offline.", command: "portolan problem show site_away@dead"}
          - exp_labels: {mesh: m, site: depot, kind: site_away, severity: critical}
            exp_annotations: {summary: "depot is offline.", command: "portolan problem show site_away@depot"}
      - {eval_time: 20m, alertname: PortolanWarning, exp_alerts: []}
  - name: other problems alert by severity, but not at a site that missed its own closure
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_node_info{instance="shop", site="shop", mesh="m", role="member"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", kind="copies", severity="error", state="open"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="hq", kind="certificate", severity="warning", state="open"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="hq", kind="root_key", severity="notice", state="open"}', values: '1x30'}
      - {series: 'portolan_problems{instance="shop", site="shop", kind="cut_off", severity="error", state="open"}', values: '1x30'}
      - {series: 'portolan_mesh_site_closed_until_timestamp_seconds{instance="hq", site="shop"}', values: '9999x30'}
    alert_rule_test:
      - {eval_time: 0m, alertname: PortolanError, exp_alerts: []}
      - eval_time: 1m
        alertname: PortolanError
        exp_alerts:
          - exp_labels: {mesh: m, kind: copies, severity: critical}
            exp_annotations: {summary: "The mesh has a problem: copies.", command: "portolan problem show copies"}
      - eval_time: 10m
        alertname: PortolanWarning
        exp_alerts:
          - exp_labels: {mesh: m, site: hq, kind: certificate, severity: warning}
            exp_annotations: {summary: "hq has a problem: certificate.", command: "portolan problem show certificate --site hq"}
  - name: silence is an alert
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x3 stale'}
      - {series: 'portolan_node_info{instance="shop", site="shop", mesh="m", role="member"}', values: '1x8 stale'}
      - {series: 'portolan_node_info{instance="lab", site="lab", mesh="other", role="authority"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 3m, alertname: PortolanNoAuthorityScraped, exp_alerts: []}
      - eval_time: 6m
        alertname: PortolanNoAuthorityScraped
        exp_alerts:
          - exp_labels: {mesh: m, severity: critical}
            exp_annotations: {summary: "No authority answers on its telemetry listener, so offline sites go unnoticed."}
      - eval_time: 12m
        alertname: PortolanNoAuthorityScraped
        exp_alerts:
          - exp_labels: {mesh: m, severity: critical}
            exp_annotations: {summary: "No authority answers on its telemetry listener, so offline sites go unnoticed."}
  - name: images may wait for a night
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x1560'}
      - {series: 'portolan_mesh_site_missing_images{instance="hq", site="slow"}', values: '2x1560'}
      - {series: 'portolan_mesh_site_missing_images{instance="hq", site="dead"}', values: '2x1560'}
      - {series: 'portolan_mesh_site_missing_images{instance="hq", site="closed"}', values: '2x1560'}
      - {series: 'portolan_mesh_site_missing_images{instance="hq", site="done"}', values: '0x1560'}
      - {series: 'portolan_mesh_site_up{instance="hq", site="slow"}', values: '1x600 0x600 1x360'}
      - {series: 'portolan_mesh_site_up{instance="hq", site="dead"}', values: '0x1560'}
      - {series: 'portolan_mesh_site_closed_until_timestamp_seconds{instance="hq", site="closed"}', values: '999999x1560'}
    alert_rule_test:
      - {eval_time: 23h, alertname: PortolanImagesMissing, exp_alerts: []}
      - eval_time: 25h
        alertname: PortolanImagesMissing
        exp_alerts:
          - exp_labels: {mesh: m, site: slow, severity: warning}
            exp_annotations: {summary: "slow is online, but has lacked images for a day."}
  - name: images in use have one alert of their own
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_problems{instance="hq", site="shop", kind="images_in_use", severity="warning", state="open"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: PortolanImagesInUseNeedUplink, exp_alerts: []}
      - {eval_time: 20m, alertname: PortolanWarning, exp_alerts: []}
      - eval_time: 20m
        alertname: PortolanImagesInUseNeedUplink
        exp_alerts:
          - exp_labels: {mesh: m, site: shop, kind: images_in_use, severity: warning}
            exp_annotations: {summary: "Some images in use at shop can't be pulled without the uplink.", command: "portolan status --site shop"}
  - name: a back-up becomes 8 days old after ten minutes
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x90'}
      - {series: 'portolan_backup_last_success_timestamp_seconds{instance="hq"}', values: '-690600x90'}
    alert_rule_test:
      - {eval_time: 65m, alertname: PortolanBackupOverdue, exp_alerts: []}
      - eval_time: 75m
        alertname: PortolanBackupOverdue
        exp_alerts:
          - exp_labels: {mesh: m, severity: warning}
            exp_annotations: {summary: "No authority was backed up in the last 8 days."}
  - name: failed requests count, and probes do not
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="hq", site="hq", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_http_requests_total{instance="hq", route="blob", status="2xx"}', values: '0+90x30'}
      - {series: 'portolan_http_requests_total{instance="hq", route="blob", status="5xx"}', values: '0+10x30'}
      - {series: 'portolan_http_requests_total{instance="hq", route="telemetry", status="5xx"}', values: '0+50x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: PortolanServerErrors, exp_alerts: []}
      - eval_time: 15m
        alertname: PortolanServerErrors
        exp_alerts:
          - exp_labels: {instance: hq, mesh: m, site: hq, severity: warning}
            exp_annotations: {summary: "hq fails 10% of its requests."}
  - name: a rolling upgrade changes the leader a few times, and a slow database all the time
    interval: 1m
    input_series:
      - {series: 'portolan_node_info{instance="a", site="hq", mesh="m", role="authority"}', values: '1x30'}
      - {series: 'portolan_node_info{instance="b", site="hq", mesh="m", role="follower"}', values: '1x30'}
      - {series: 'portolan_cluster_term{instance="a"}', values: '1+1x30'}
      - {series: 'portolan_cluster_term{instance="b"}', values: '1+1x30'}
    alert_rule_test:
      - {eval_time: 3m, alertname: PortolanLeaderUnstable, exp_alerts: []}
      - eval_time: 10m
        alertname: PortolanLeaderUnstable
        exp_alerts:
          - exp_labels: {mesh: m, site: hq, severity: warning}
            exp_annotations: {summary: "The leader of hq keeps changing. Check its database, and the load of its nodes."}
