# Builds a copy of the client, which `npm ci` does by itself, and compiles pay.ts with it.
set -eu
mkdir client fence
cp "$CLIENTS"/fence/*.sql fence
for file in src build.mjs prepare.mjs package.json package-lock.json tsconfig.json; do cp -R "$CLIENTS/typescript/$file" client; done
for package in . client; do (cd $package && npm ci --prefer-offline --no-audit --no-fund); done
ln -s ../client node_modules/lockstep-client
mv pay.ts pay.mts
client/node_modules/.bin/tsc --strict --skipLibCheck --target es2025 --module nodenext --types node pay.mts
