#!/usr/bin/env bash
# Usage: install-tool.sh DIR/CONDA_PACKAGE/VERSION GO_PACKAGE
# Installs a tool from conda-forge if micromamba is available, and compiles it otherwise.
set -euo pipefail

prefix=$1 source=$2
version=$(basename "$prefix")
package=$(basename "$(dirname "$prefix")")

install_prebuilt() {
  command -v micromamba > /dev/null &&
    micromamba create --quiet --yes --prefix "$prefix" --override-channels -c conda-forge "$package==$version"
}

rm -rf "$prefix"
install_prebuilt || GOBIN=$prefix/bin tools/scripts/compile.sh "$package $version" 3 "$GO" install -v "$source@v$version"
