#!/usr/bin/env bash
# Builds the manual into site/, and fails on a broken link or anchor. Installs the pinned generator into the user's cache directory.
set -euo pipefail
cd "$(dirname "$0")"

venv=${XDG_CACHE_HOME:-$HOME/.cache}/tidemark-site/$(cksum <requirements.txt | cut -d' ' -f1)
if [ ! -e "$venv/installed" ]; then
	python3 -m venv "$venv"
	"$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile -r requirements.txt
	touch "$venv/installed"
fi
PYTHONDONTWRITEBYTECODE=1 "$venv/bin/mkdocs" build
echo 'To read and search it: python3 -m http.server --bind 127.0.0.1 --directory site'
