FROM node:26-alpine
WORKDIR /app
COPY package.json ./
RUN npm install --omit=dev --no-audit --no-fund
COPY --chown=node:node *.js ./
COPY --chown=node:node migrations migrations
USER node
CMD ["node", "server.js"]
