# Compiles pay.ts together with a copy of the client. A package can import itself by its name.
set -eu
mkdir client
for file in src package.json package-lock.json tsconfig.json; do cp -R "$CLIENTS/typescript/$file" client; done
mv pay.ts client/src
for package in . client; do (cd $package && npm ci --prefer-offline --no-audit --no-fund); done
client/node_modules/.bin/tsc -p client
