# Prometheus rules for Portolan: see docs/how-to/monitoring.md.
# Most alerts follow the nodes' own problems, so acknowledging one, or closing its site, ends its alert.
groups:
  - name: portolan
    interval: 10s
    rules:
      # Each of these has one series for a site, however many nodes report on it.
      - record: site:portolan_closed:max
        expr: |
          max by (mesh, site) (
            portolan_mesh_site_closed_until_timestamp_seconds
            * on (job, instance) group_left (mesh) portolan_node_info{role="authority"})
      - record: site:portolan_up:max
        expr: |
          max by (mesh, site) (
            (portolan_mesh_site_up unless on (job, instance, site) portolan_node_info)
            * on (job, instance) group_left (mesh) portolan_node_info{role="authority"})
      - record: site:portolan_open_problems:max
        expr: |
          max by (mesh, site, kind, severity) (
            portolan_problems{state="open"} * on (job, instance) group_left (mesh) portolan_node_info)
      - record: site:portolan_missing_images:min
        expr: min by (mesh, site) (portolan_mesh_site_missing_images * on (job, instance) group_left (mesh) portolan_node_info)

      - alert: PortolanSiteOffline
        expr: site:portolan_open_problems:max{kind="site_away"} unless on (mesh, site) site:portolan_up:max == 1
        for: 20s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.site }} is offline."
          command: "portolan problem show site_away@{{ $labels.site }}"
      - alert: PortolanError
        # A site that is cut off may not have heard of its closure.
        expr: |
          site:portolan_open_problems:max{severity="error"}
          unless (site:portolan_open_problems:max{kind="cut_off"} and on (mesh, site) site:portolan_closed:max)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.site "The mesh" }} has a problem: {{ $labels.kind }}.'
          command: "portolan problem show {{ $labels.kind }}{{ with $labels.site }} --site {{ . }}{{ end }}"
      - alert: PortolanWarning
        expr: site:portolan_open_problems:max{severity="warning", kind!~"site_away|images_in_use"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.site "The mesh" }} has a problem: {{ $labels.kind }}.'
          command: "portolan problem show {{ $labels.kind }}{{ with $labels.site }} --site {{ . }}{{ end }}"
      - alert: PortolanNoAuthorityScraped
        expr: |
          (count by (mesh) (portolan_node_info or on (job, instance) last_over_time(portolan_node_info[1d]))
            unless count by (mesh) (portolan_node_info{role="authority"}))
          or absent_over_time(portolan_node_info[1d])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No authority answers on its telemetry listener, so offline sites go unnoticed.
      - alert: PortolanImagesMissing
        expr: |
          min_over_time(site:portolan_missing_images:min[1d]) > 0 and site:portolan_missing_images:min offset 1d
          unless site:portolan_up:max == 0 unless site:portolan_closed:max
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }} is online, but has lacked images for a day."
      - alert: PortolanImagesInUseNeedUplink
        expr: site:portolan_open_problems:max{kind="images_in_use"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Some images in use at {{ $labels.site }} can't be pulled without the uplink."
          command: "portolan status --site {{ $labels.site }}"
      - alert: PortolanBackupOverdue
        expr: |
          time() - max by (mesh) (
            portolan_backup_last_success_timestamp_seconds
            * on (job, instance) group_left (mesh) portolan_node_info{role="authority"}) > 8 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: No authority was backed up in the last 8 days.
      - alert: PortolanLeaderUnstable
        expr: |
          max by (mesh, site) (
            changes(portolan_cluster_term[30m]) * on (job, instance) group_left (mesh, site) portolan_node_info) > 5
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.site }} keeps changing. Check its database, and the load of its nodes."
      - alert: PortolanServerErrors
        expr: |
          (sum by (job, instance) (rate(portolan_http_requests_total{status="5xx", route!="telemetry"}[5m]))
            / sum by (job, instance) (rate(portolan_http_requests_total{route!="telemetry"}[5m])) > 0.05)
          * on (job, instance) group_left (mesh, site) portolan_node_info
          unless on (mesh, site) site:portolan_closed:max
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }} fails {{ $value | humanizePercentage }} of its requests."
