# `ringfort server` in the image of a release (docs/guide/install.md), confined and never root. A new volume suits any user. One that root
# has filled before needs `chown -R 10001:10001` once.
services:
  ringfort:
    # As `docker load` names it. A release on GitHub also has it at ghcr.io/OWNER/REPOSITORY, with the same tag.
    image: ringfort:0.7.0
    command: ["server", "--data", "/data", "--listen", "0.0.0.0:9000", "--admin-listen", "0.0.0.0:9001"]
    # After the first start, name the store, so that a wrong or missing volume stops the container. The log shows the id.
    # environment:
    #   RINGFORT_STORE_ID: ID
    user: "10001:10001"
    read_only: true
    cap_drop: ["ALL"]
    security_opt: ["no-new-privileges:true"]
    ports:
      - "127.0.0.1:9000:9000"
      - "127.0.0.1:9001:9001"
    volumes:
      - ringfort-data:/data
    stop_grace_period: 60s
volumes:
  ringfort-data:
