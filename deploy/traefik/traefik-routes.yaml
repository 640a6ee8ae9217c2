# The dynamic configuration for traefik.yaml. Replace the certificate's files and the addresses.
# If the entry point serves other sites too, add a `Host` condition to both rules.

tls:
  stores:
    default:
      defaultCertificate:
        certFile: /etc/traefik/s3.crt
        keyFile: /etc/traefik/s3.key

http:
  routers:
    s3:
      rule: "HeaderRegexp(`Accept-Encoding`, `.`)"
      entryPoints: [s3]
      tls: {}
      middlewares: [remove-forwarded, retry]
      service: ringfort
    # Without that header, Traefik would unpack objects that are stored with `Content-Encoding: gzip`.
    s3-identity:
      rule: "!HeaderRegexp(`Accept-Encoding`, `.`)"
      entryPoints: [s3]
      tls: {}
      middlewares: [accept-identity, remove-forwarded, retry]
      service: ringfort

  middlewares:
    accept-identity:
      headers:
        customRequestHeaders:
          Accept-Encoding: identity
    # For gateways with --trusted-proxy. Traefik replaces X-Forwarded-*, but would pass on a client's Forwarded.
    remove-forwarded:
      headers:
        customRequestHeaders:
          Forwarded: ""
    # Try another gateway if no connection can be made. Clients retry interrupted writes themselves.
    retry:
      retry:
        attempts: 4

  services:
    ringfort:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:9101
          - url: http://127.0.0.1:9102
        responseForwarding:
          # Pass a refusal on at once: its client may be holding the body back.
          flushInterval: -1ms
        healthCheck:
          path: /health/ready
          interval: 1s
          timeout: 3s
