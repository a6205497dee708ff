# A service in the mesh. Its application is an Envoy that logs each path and responds with its name.
apiVersion: v1
kind: ServiceAccount
metadata: {name: $name}
---
apiVersion: v1
kind: Service
metadata: {name: $name}
spec:
  selector: {app: $name}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: $name}
spec:
  selector:
    matchLabels: {app: $name}
  template:
    metadata:
      labels: {app: $name}
      annotations:
        consul.hashicorp.com/connect-inject: "true"
        consul.hashicorp.com/sidecar-proxy-lifecycle-shutdown-grace-period-seconds: "1"
    spec:
      serviceAccountName: $name
      containers:
        - name: $name
          image: application
          ports: [{containerPort: 8080}]
          command: [envoy, --disable-hot-restart, --concurrency, "1", --log-level, error]
          args:
            - --file-flush-interval-msec
            - "200"
            - --config-yaml
            - |
              static_resources:
                listeners:
                  - address: {socket_address: {address: 0.0.0.0, port_value: 8080}}
                    default_filter_chain:
                      filters:
                        - name: http
                          typed_config:
                            "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                            stat_prefix: application
                            access_log:
                              - typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
                            http_filters:
                              - name: router
                                typed_config:
                                  "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                            route_config:
                              virtual_hosts:
                                - name: all
                                  domains: ["*"]
                                  routes:
                                    - match: {prefix: /}
                                      direct_response: {status: 200, body: {inline_string: $name in $cluster}}
