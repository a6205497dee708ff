# Prometheus alerting rules. They assume one scrape job for each cluster, which covers all servers.
groups:
  - name: proconsul
    rules:
      - alert: ConsulNoLeader
        expr: sum by (job) (consul_server_isLeader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader. Run consul doctor on a server."
      - alert: ConsulServerUnhealthy
        expr: consul_autopilot_healthy == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A server of {{ $labels.job }} is unhealthy. Run consul operator autopilot state."
      - alert: ConsulFrequentElections
        expr: sum by (job) (increase(consul_raft_state_leader[30m])) > 3
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} changes its leader often. Check the load and network of its servers."
      - alert: ConsulGossipDegraded
        expr: consul_memberlist_health_score > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} misses gossip probes. Check its load and port 8301."
      - alert: ConsulPeeringDown
        expr: consul_peering_healthy == 0 unless consul_peering_pending == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The peering {{ $labels.peer_name }} is not active. Run consul peering doctor."
      - alert: ConsulPeeringTunnelDown
        expr: >-
          consul_peering_tunnel_up == 0 unless consul_peering_healthy == 0
          unless consul_peering_suspended == 1 unless consul_peering_seconds_until_end == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The peering {{ $labels.peer_name }} has no tunnel. Run consul peering doctor in the outbound-only cluster."
      - alert: ConsulPeeringEnding
        expr: consul_peering_seconds_until_end > 0 < 7 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The peering {{ $labels.peer_name }} ends within a week. Run consul peering read."
      - alert: ConsulPeeringEnded
        expr: consul_peering_seconds_until_end == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The peering {{ $labels.peer_name }} is past its end date, so calls fail. Extend or delete it."
      - alert: ConsulPeeringSuspended
        expr: consul_peering_suspended == 1 unless consul_peering_seconds_until_end == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The peering {{ $labels.peer_name }} is suspended, so calls fail. Run consul peering read."
      - alert: ConsulImportedDataStale
        expr: consul_peering_seconds_since_proof > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Data imported from {{ $labels.peer_name }} may be stale. Run consul peering doctor."
      - alert: ConsulImportQuotaExceeded
        expr: consul_peering_quota_rejected_services > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Instances of {{ $labels.peer_name }} exceed an import quota. Run consul peering doctor."
      - alert: ConsulImportQuotaLow
        expr: consul_peering_quota_used_percent >= 80
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer_name }} uses at least 80% of its import quota. Run consul peering doctor."
      - alert: ConsulTotalImportQuotaLow
        expr: consul_peering_quota_total_used_percent >= 80
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The peers use at least 80% of the total import quota. Run consul peering doctor."
      - alert: ConsulAgentDown
        # The alert's own series keeps it active after the last sample has left the range.
        expr: >-
          up == 0 and on (job, instance)
          (max_over_time(consul_agent_release[1d]) or ALERTS{alertname="ConsulAgentDown"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. Run consul doctor."
      - alert: ConsulGaugesMissing
        expr: consul_server_isLeader unless on (job, instance) consul_agent_release
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Most alerts do not cover {{ $labels.instance }}. Set telemetry.disable_hostname, or upgrade it."
      - alert: ConsulNoFailureTolerance
        expr: consul_doctor_findings{code="quorum.no-tolerance"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} loses its quorum if one more server fails. Run consul doctor."
      - alert: ConsulFollowerLagging
        expr: consul_raft_replication_lag >= 2000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.server }} lags behind the leader. Run consul doctor."
      - alert: ConsulServerCannotWrite
        expr: consul_doctor_findings{code="server.cannot-write"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk. Run consul doctor."
      - alert: ConsulStateDiffers
        expr: max by (job, server, table) (consul_raft_comparison_different) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The table {{ $labels.table }} of server {{ $labels.server }} differs from the other servers. Run consul doctor."
      - alert: ConsulStateRepaired
        expr: max by (job, server, table) (consul_raft_comparison_repaired) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The table {{ $labels.table }} of server {{ $labels.server }} differed and was repaired. Run consul doctor."
      - alert: ConsulStateNotCompared
        expr: min by (job) (consul_raft_comparison_age) > 10800
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The servers of {{ $labels.job }} have not all been compared for three hours. Run consul operator raft compare."
      - alert: ConsulDiskLow
        expr: consul_doctor_findings{code=~"disk[.].+"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full, read-only or does not respond. Run consul doctor."
      - alert: ConsulBackupFailing
        expr: consul_doctor_findings{code=~"backup[.].+"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run consul doctor."
      - alert: ConsulClockSkew
        expr: abs(consul_agent_clock - timestamp(consul_agent_clock)) >= 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from that of Prometheus. Check NTP."
      - alert: ConsulCertificateExpiring
        expr: consul_doctor_findings{code="certificate.expiring"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon. Run consul doctor."
      - alert: ConsulCertificateInvalid
        expr: consul_doctor_findings{code="certificate.invalid"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A certificate of {{ $labels.instance }} has expired or is not valid yet. Run consul doctor."
      - alert: ConsulCaCannotSign
        expr: consul_doctor_findings{code="ca.cannot-sign"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The mesh CA of {{ $labels.instance }} cannot sign certificates. Run consul doctor."
      - alert: ConsulCaAtRisk
        expr: consul_doctor_findings{code="ca.at-risk"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The mesh CA of {{ $labels.instance }} cannot renew its Vault token or intermediate. Run consul doctor."
      - alert: ConsulTokenExpiring
        expr: consul_doctor_findings{code=~"(agent-)?token[.]expiring"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run consul doctor."
      - alert: ConsulAgentTokenUnusable
        expr: consul_doctor_findings{code=~"agent-token[.](rejected|denied|dns)"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run consul doctor."
      - alert: ConsulSyncBlocked
        expr: consul_agent_sync_blocked > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot sync {{ $labels.kind }} {{ $labels.id }}. Run consul doctor there."
      - alert: ConsulLimitReached
        expr: consul_doctor_findings{code=~"limits[.].+"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run consul doctor."
      - alert: ConsulGossipUndecryptable
        expr: consul_doctor_findings{code="gossip.undecryptable"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} receives gossip with another key. Run consul doctor."
      - alert: ConsulGossipKeysDiffer
        expr: max by (job) (consul_agent_gossip_keys) != min by (job) (consul_agent_gossip_keys)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The agents of {{ $labels.job }} have different gossip keys. Run consul doctor."
      - alert: ConsulVersionSkew
        expr: count by (job) (count by (job, release) (consul_agent_release)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The agents of {{ $labels.job }} run different releases. Finish the upgrade."
      - alert: ConsulUnsafeSetting
        expr: consul_doctor_findings{code=~"settings[.].+"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}. Run consul doctor."
