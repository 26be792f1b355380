# The Debian in which `npm start` runs on other systems, and the development container. The context is scripts/lib.
# Debian 12, because the systemd of Debian 13 does not boot on a kernel with cgroup v1.
FROM node:26-bookworm-slim
LABEL jangada.container=true

ARG DEBIAN_FRONTEND=noninteractive
RUN apt-get update \
 && apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io git

# The packages of `npm start`. In the development container, `npm test` installs the others.
COPY packages.mjs /opt/
RUN packages=$(node --input-type=module --eval " \
      import { neededFiles } from '/opt/packages.mjs'; \
      for (const file of neededFiles({ tests: false, release: 12 })) console.log(file.package)") \
 && apt-get update \
 && apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io $packages

# With --init, Docker mounts its init here. The hosts of a rack see the file beneath, which would be empty.
RUN cp --dereference /usr/bin/docker-init /usr/sbin/docker-init

# Racks keep the upper layers of their overlays here, and these cannot lie on the container's own overlay.
VOLUME /tmp /var/tmp
