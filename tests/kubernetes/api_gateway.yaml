# An API gateway that terminates TLS and routes to `web`.
apiVersion: gateway.networking.k8s.io/v1beta1
kind: Gateway
metadata: {name: edge}
spec:
  gatewayClassName: consul
  listeners:
    - name: https
      protocol: HTTPS
      port: 8443
      tls:
        certificateRefs: [{name: edge-certificate}]
---
apiVersion: gateway.networking.k8s.io/v1beta1
kind: HTTPRoute
metadata: {name: shop}
spec:
  parentRefs: [{name: edge}]
  rules:
    - matches: [{path: {type: PathPrefix, value: /web}}]
      backendRefs: [{kind: Service, name: web, port: 80}]
