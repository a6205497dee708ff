# Prometheus alerting rules. They assume one scrape job for each cluster, which covers all servers.
groups:
  - name: proconsul
    rules:
      - alert: ConsulNoLeader
        expr: sum by (job) (consul_server_isLeader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader. Run consul operator raft list-peers -stale."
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
        expr: consul_peering_healthy == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The peering {{ $labels.peer_name }} is not active. Run consul peering doctor."
      - alert: ConsulImportedDataStale
        expr: consul_peering_seconds_since_proof > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Data imported from {{ $labels.peer_name }} may be stale. Run consul peering doctor."
