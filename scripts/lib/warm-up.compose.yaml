# The build reads this file with `jangada compose config`, to fill the code cache of `jangada compose`.
name: warm-up
x-defaults: &defaults
  restart: unless-stopped
  logging: { options: { max-size: 10m } }
services:
  web:
    <<: *defaults
    image: nginx:${TAG:-latest}
    command: nginx -g 'daemon off;'
    environment: [MODE=fast]
    labels: { team: shop }
    ports: ['8080:80']
    depends_on: [db]
    networks: [back]
  db:
    image: postgres
    volumes:
      - data:/data
    healthcheck: { test: [CMD, 'true'], interval: 10s, retries: 3 }
    deploy: { resources: { limits: { memory: 1g } } }
    networks: [back]
networks: { back: {} }
volumes: { data: {} }
