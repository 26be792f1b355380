# Chromium from Debian's packages, the driver, and the chat. See docs/how-to/load-testing.md.
FROM node:26-bookworm-slim
RUN apt-get update \
  && apt-get install -y --no-install-recommends chromium-headless-shell fonts-dejavu-core \
  && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY package.json ./
RUN npm install --no-audit --no-fund
COPY chat chat
COPY driver driver
USER 1000
