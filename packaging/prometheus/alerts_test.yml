# Unit tests for `promtool test rules`. Each has series that must fire the alert and series that
# must not, and checks that the alert waits before it fires.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'consul_server_isLeader{job="a", instance="s1"}', values: 0+0x90 }
      - { series: 'consul_server_isLeader{job="b", instance="s1"}', values: 0+0x90 }
      - { series: 'consul_server_isLeader{job="b", instance="s2"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulNoLeader, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulNoLeader
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a }
            exp_annotations:
              summary: "a has no leader. Run consul doctor on a server."
  - interval: 1m
    input_series:
      - { series: 'consul_autopilot_healthy{job="a", instance="s1"}', values: 0+0x90 }
      - { series: 'consul_autopilot_healthy{job="b", instance="s1"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulServerUnhealthy, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulServerUnhealthy
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1 }
            exp_annotations:
              summary: "A server of a is unhealthy. Run consul operator autopilot state."
  - interval: 1m
    input_series:
      - { series: 'consul_raft_state_leader{job="a", instance="s1"}', values: 0+1x90 }
      - { series: 'consul_raft_state_leader{job="b", instance="s1"}', values: 9+0x90 }
    alert_rule_test:
      - { alertname: ConsulFrequentElections, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulFrequentElections
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations:
              summary: "a changes its leader often. Check the load and network of its servers."
  - interval: 1m
    input_series:
      - { series: 'consul_memberlist_health_score{job="a", instance="s1"}', values: 1+0x90 }
      - { series: 'consul_memberlist_health_score{job="a", instance="s2"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulGossipDegraded, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulGossipDegraded
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1 }
            exp_annotations:
              summary: "s1 misses gossip probes. Check its load and port 8301."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_healthy{job="a", instance="s1", peer_name="east"}', values: 0+0x90 }
      - { series: 'consul_peering_healthy{job="a", instance="s1", peer_name="west"}', values: 1+0x90 }
      - { series: 'consul_peering_pending{job="a", instance="s1", peer_name="east"}', values: 0+0x90 }
      - { series: 'consul_peering_healthy{job="a", instance="s1", peer_name="unused"}', values: 0+0x90 }
      - { series: 'consul_peering_pending{job="a", instance="s1", peer_name="unused"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulPeeringDown, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulPeeringDown
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, peer_name: east }
            exp_annotations:
              summary: "The peering east is not active. Run consul peering doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_seconds_since_proof{job="a", instance="s1", peer_name="east"}', values: 61+0x90 }
      - { series: 'consul_peering_seconds_since_proof{job="a", instance="s1", peer_name="west"}', values: 60+0x90 }
    alert_rule_test:
      - { alertname: ConsulImportedDataStale, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulImportedDataStale
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, peer_name: east }
            exp_annotations:
              summary: "Data imported from east may be stale. Run consul peering doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_quota_rejected_services{job="a", instance="s1", peer_name="east"}', values: 1+0x90 }
      - { series: 'consul_peering_quota_rejected_services{job="b", instance="s2", peer_name="east"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulImportQuotaExceeded, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulImportQuotaExceeded
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, peer_name: east }
            exp_annotations:
              summary: "Instances of east exceed an import quota. Run consul peering doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_quota_used_percent{job="a", instance="s1", peer_name="east"}', values: 80+0x90 }
      - { series: 'consul_peering_quota_used_percent{job="b", instance="s2", peer_name="east"}', values: 79+0x90 }
    alert_rule_test:
      - { alertname: ConsulImportQuotaLow, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulImportQuotaLow
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, peer_name: east }
            exp_annotations:
              summary: "east uses at least 80% of its import quota. Run consul peering doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_quota_total_used_percent{job="a", instance="s1"}', values: 80+0x90 }
      - { series: 'consul_peering_quota_total_used_percent{job="b", instance="s2"}', values: 79+0x90 }
    alert_rule_test:
      - { alertname: ConsulTotalImportQuotaLow, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulTotalImportQuotaLow
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1 }
            exp_annotations:
              summary: "The peers use at least 80% of the total import quota. Run consul peering doctor."
  - interval: 1m
    input_series:
      - { series: 'up{job="a", instance="s1"}', values: 1 0+0x1460 }
      - { series: 'consul_agent_release{job="a", instance="s1", release="1"}', values: 1 stale }
      - { series: 'up{job="a", instance="s2"}', values: 1+0x1460 }
      - { series: 'consul_agent_release{job="a", instance="s2", release="1"}', values: 1+0x90 }
      - { series: 'up{job="other", instance="s1"}', values: 0+0x1460 }
    alert_rule_test:
      - { alertname: ConsulAgentDown, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulAgentDown
        eval_time: 1450m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1 }
            exp_annotations:
              summary: "s1 cannot be scraped. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_server_isLeader{job="a", instance="s1"}', values: 1+0x90 }
      - { series: 'consul_server_isLeader{job="a", instance="s2"}', values: 0+0x90 }
      - { series: 'consul_agent_release{job="a", instance="s1", release="1"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulGaugesMissing, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulGaugesMissing
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s2 }
            exp_annotations:
              summary: "Most alerts do not cover s2. Set telemetry.disable_hostname, or upgrade it."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="quorum.no-tolerance"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="b", instance="s1", code="quorum.no-tolerance"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="b", instance="s1", code="disk.low"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulNoFailureTolerance, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulNoFailureTolerance
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: quorum.no-tolerance }
            exp_annotations:
              summary: "a loses its quorum if one more server fails. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_raft_replication_lag{job="a", instance="s1", server="s2"}', values: 2000+0x90 }
      - { series: 'consul_raft_replication_lag{job="a", instance="s1", server="s3"}', values: 150+0x90 }
    alert_rule_test:
      - { alertname: ConsulFollowerLagging, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulFollowerLagging
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, server: s2 }
            exp_annotations:
              summary: "Server s2 lags behind the leader. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="server.cannot-write"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="server.cannot-write"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="disk.low"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulServerCannotWrite, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulServerCannotWrite
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, code: server.cannot-write }
            exp_annotations:
              summary: "s1 cannot write to its disk. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_agent_sync_blocked{job="a", instance="c1", kind="service", id="web"}', values: 1+0x90 }
      - { series: 'consul_agent_sync_blocked{job="a", instance="c2"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulSyncBlocked, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulSyncBlocked
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: c1, kind: service, id: web }
            exp_annotations:
              summary: "c1 cannot sync service web. Run consul doctor there."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="disk.low"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="disk.not-checked"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="disk.low"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="token.expiring"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulDiskLow, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulDiskLow
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: disk.low }
            exp_annotations:
              summary: "The disk of s1 is almost full, read-only or does not respond. Run consul doctor."
          - exp_labels: { severity: warning, job: a, instance: s1, code: disk.not-checked }
            exp_annotations:
              summary: "The disk of s1 is almost full, read-only or does not respond. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="backup.failing"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="backup.overdue"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s3", code="backup.overdue"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s3", code="disk.low"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulBackupFailing, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulBackupFailing
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: backup.failing }
            exp_annotations:
              summary: "s1 reports backup.failing. Run consul doctor."
          - exp_labels: { severity: warning, job: a, instance: s2, code: backup.overdue }
            exp_annotations:
              summary: "s2 reports backup.overdue. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_agent_clock{job="a", instance="s1"}', values: 30+60x90 }
      - { series: 'consul_agent_clock{job="a", instance="s2"}', values: 2+60x90 }
    alert_rule_test:
      - { alertname: ConsulClockSkew, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulClockSkew
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1 }
            exp_annotations:
              summary: "The clock of s1 differs from that of Prometheus. Check NTP."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="certificate.expiring"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="certificate.expiring"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="certificate.invalid"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulCertificateExpiring, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulCertificateExpiring
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: certificate.expiring }
            exp_annotations:
              summary: "A certificate of s1 expires soon. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="certificate.invalid"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="certificate.invalid"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="certificate.expiring"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulCertificateInvalid, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulCertificateInvalid
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, code: certificate.invalid }
            exp_annotations:
              summary: "A certificate of s1 has expired or is not valid yet. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="ca.cannot-sign"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="ca.cannot-sign"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulCaCannotSign, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulCaCannotSign
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, code: ca.cannot-sign }
            exp_annotations:
              summary: "The mesh CA of s1 cannot sign certificates. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="ca.at-risk"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="ca.at-risk"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulCaAtRisk, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulCaAtRisk
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: ca.at-risk }
            exp_annotations:
              summary: "The mesh CA of s1 cannot renew its Vault token or intermediate. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="agent-token.expiring"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="token.expiring"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="agent-token.expiring"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="certificate.expiring"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulTokenExpiring, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulTokenExpiring
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: agent-token.expiring }
            exp_annotations:
              summary: "s1 reports agent-token.expiring. Run consul doctor."
          - exp_labels: { severity: warning, job: a, instance: s1, code: token.expiring }
            exp_annotations:
              summary: "s1 reports token.expiring. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="agent-token.dns"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="agent-token.rejected"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="agent-token.dns"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="agent-token.expiring"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulAgentTokenUnusable, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulAgentTokenUnusable
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, code: agent-token.dns }
            exp_annotations:
              summary: "s1 reports agent-token.dns. Run consul doctor."
          - exp_labels: { severity: critical, job: a, instance: s1, code: agent-token.rejected }
            exp_annotations:
              summary: "s1 reports agent-token.rejected. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="limits.open-files"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="limits.request-rate"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulLimitReached, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulLimitReached
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: limits.open-files }
            exp_annotations:
              summary: "s1 reports limits.open-files. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="gossip.undecryptable"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="gossip.undecryptable"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="disk.low"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulGossipUndecryptable, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulGossipUndecryptable
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: gossip.undecryptable }
            exp_annotations:
              summary: "s1 receives gossip with another key. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_agent_gossip_keys{job="a", instance="s1"}', values: 1+0x90 }
      - { series: 'consul_agent_gossip_keys{job="a", instance="s2"}', values: 2+0x90 }
      - { series: 'consul_agent_gossip_keys{job="b", instance="s1"}', values: 2+0x90 }
      - { series: 'consul_agent_gossip_keys{job="b", instance="s2"}', values: 2+0x90 }
    alert_rule_test:
      - { alertname: ConsulGossipKeysDiffer, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulGossipKeysDiffer
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations:
              summary: "The agents of a have different gossip keys. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_agent_release{job="a", instance="s1", release="1"}', values: 1+0x90 }
      - { series: 'consul_agent_release{job="a", instance="s2", release="2"}', values: 1+0x90 }
      - { series: 'consul_agent_release{job="b", instance="s1", release="1"}', values: 1+0x90 }
      - { series: 'consul_agent_release{job="b", instance="s2", release="1"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulVersionSkew, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulVersionSkew
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations:
              summary: "The agents of a run different releases. Finish the upgrade."
  - interval: 1m
    input_series:
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="settings.api-exposed"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s1", code="settings.rpc-unverified"}', values: 1+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="settings.api-exposed"}', values: 0+0x90 }
      - { series: 'consul_doctor_findings{job="a", instance="s2", code="disk.low"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulUnsafeSetting, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulUnsafeSetting
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, code: settings.api-exposed }
            exp_annotations:
              summary: "s1 reports settings.api-exposed. Run consul doctor."
          - exp_labels: { severity: warning, job: a, instance: s1, code: settings.rpc-unverified }
            exp_annotations:
              summary: "s1 reports settings.rpc-unverified. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_raft_comparison_different{job="a", instance="s1", server="s3", table="kv"}', values: 1+0x90 }
      - { series: 'consul_raft_comparison_different{job="a", instance="s2", server="s3", table="kv"}', values: 1+0x90 }
      - { series: 'consul_raft_comparison_different{job="b", instance="s1"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulStateDiffers, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulStateDiffers
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, server: s3, table: kv }
            exp_annotations:
              summary: "The table kv of server s3 differs from the other servers. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_raft_comparison_repaired{job="a", instance="s3", server="s3", table="kv"}', values: 1+0x90 }
      - { series: 'consul_raft_comparison_repaired{job="a", instance="s1"}', values: 0+0x90 }
    alert_rule_test:
      - { alertname: ConsulStateRepaired, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulStateRepaired
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, server: s3, table: kv }
            exp_annotations:
              summary: "The table kv of server s3 differed and was repaired. Run consul doctor."
  - interval: 1m
    input_series:
      - { series: 'consul_raft_comparison_age{job="a", instance="s1"}', values: 20000+0x90 }
      - { series: 'consul_raft_comparison_age{job="b", instance="s1"}', values: 20000+0x90 }
      - { series: 'consul_raft_comparison_age{job="b", instance="s2"}', values: 3000+0x90 }
    alert_rule_test:
      - { alertname: ConsulStateNotCompared, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulStateNotCompared
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations:
              summary: "The servers of a have not all been compared for three hours. Run consul operator raft compare."
  - interval: 1m
    input_series:
      - { series: 'consul_peering_tunnel_up{job="a", instance="s1", peer_name="fine"}', values: 1+0x90 }
      - { series: 'consul_peering_suspended{job="a", instance="s1", peer_name="fine"}', values: 0+0x90 }
      - { series: 'consul_peering_seconds_until_end{job="a", instance="s1", peer_name="fine"}', values: 604800+0x90 }
      - { series: 'consul_peering_healthy{job="a", instance="s1", peer_name="cut"}', values: 1+0x90 }
      - { series: 'consul_peering_tunnel_up{job="a", instance="s1", peer_name="cut"}', values: 0+0x90 }
      - { series: 'consul_peering_healthy{job="a", instance="s1", peer_name="down"}', values: 0+0x90 }
      - { series: 'consul_peering_tunnel_up{job="a", instance="s1", peer_name="down"}', values: 0+0x90 }
      - { series: 'consul_peering_seconds_until_end{job="a", instance="s1", peer_name="ending"}', values: 604799+0x90 }
      - { series: 'consul_peering_tunnel_up{job="a", instance="s1", peer_name="ended"}', values: 0+0x90 }
      - { series: 'consul_peering_suspended{job="a", instance="s1", peer_name="ended"}', values: 1+0x90 }
      - { series: 'consul_peering_seconds_until_end{job="a", instance="s1", peer_name="ended"}', values: 0+0x90 }
      - { series: 'consul_peering_tunnel_up{job="a", instance="s1", peer_name="paused"}', values: 0+0x90 }
      - { series: 'consul_peering_suspended{job="a", instance="s1", peer_name="paused"}', values: 1+0x90 }
    alert_rule_test:
      - { alertname: ConsulPeeringTunnelDown, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulPeeringTunnelDown
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, peer_name: cut }
            exp_annotations:
              summary: "The peering cut has no tunnel. Run consul peering doctor in the outbound-only cluster."
      - { alertname: ConsulPeeringEnding, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulPeeringEnding
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, peer_name: ending }
            exp_annotations:
              summary: "The peering ending ends within a week. Run consul peering read."
      - { alertname: ConsulPeeringEnded, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulPeeringEnded
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, instance: s1, peer_name: ended }
            exp_annotations:
              summary: "The peering ended is past its end date, so calls fail. Extend or delete it."
      - { alertname: ConsulPeeringSuspended, eval_time: 0m, exp_alerts: [] }
      - alertname: ConsulPeeringSuspended
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: s1, peer_name: paused }
            exp_annotations:
              summary: "The peering paused is suspended, so calls fail. Run consul peering read."
