# Traefik 3 with TLS in front of Ringfort's gateways: the static configuration. The routes are in traefik-routes.yaml.

global:
  checkNewVersion: false
  sendAnonymousUsage: false

entryPoints:
  s3:
    address: ":443"
    transport:
      respondingTimeouts:
        # It covers a whole upload, and is one minute by default.
        readTimeout: 6h
    http:
      # Keys may contain `//`, `..` and any character, and clients sign the path and the query.
      sanitizePath: false
      encodeQuerySemicolons: true
      encodedCharacters:
        allowEncodedSlash: true
        allowEncodedBackSlash: true
        allowEncodedSemicolon: true
        allowEncodedPercent: true
        allowEncodedQuestionMark: true
        allowEncodedHash: true

providers:
  file:
    filename: /etc/traefik/traefik-routes.yaml
