#!/usr/bin/env bash
# Runs gofmt on all Go files, and golangci-lint, ruff, mypy and tsc on the files created after 58bf6dd. The older ones are listed in
# unlinted.txt, so that no history is needed. They get only vet, as part of golangci-lint: by itself it would analyse every
# dependency again. Installs the pinned tools into the user's cache directory.
set -euo pipefail
cd "$(dirname "$0")/.."

older=scripts/unlinted.txt
golangci=2.15.0 ruff=0.17.9 mypy=2.5.0 typescript=7.1.2
tools=${XDG_CACHE_HOME:-$HOME/.cache}/tidemark-lint

# sources EXTENSION: the project's files of that kind, in a clone or an unpacked archive.
sources() {
	find . \( -name '.?*' -o -name node_modules -o -name venv \) -prune -o -type f -name "*.$1" -print | cut -c3- | sort
}

lint_format() {
	local unformatted
	unformatted=$(sources go | xargs gofmt -l)
	[ -z "$unformatted" ] || { printf 'not formatted by gofmt:\n%s\n' "$unformatted"; return 1; }
}

# golangci_config prints the settings, with the exceptions for the older files.
golangci_config() {
	cat .golangci.yml
	grep '\.go$' "$older" |
		sed "s/.*/      - {path: '^&\$', linters: [errcheck, ineffassign, staticcheck, unused]}/"
}

lint_go() {
	local dir=$tools/golangci-lint-$golangci
	if [ ! -x "$dir/bin/golangci-lint" ]; then
		# conda-forge's build saves minutes of compiling.
		micromamba create -y -p "$dir" -c conda-forge "golangci-lint=$golangci" >/dev/null 2>&1 ||
			GOBIN=$dir/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$golangci"
	fi
	# Analysing the dependencies takes minutes, so checkouts share a cache. Its findings carry absolute paths, so each checkout is
	# linted under the same one.
	export GOLANGCI_LINT_CACHE=$tools/cache
	ln -sfn "$PWD" "$tools/checkout"
	golangci_config >"$tools/golangci.yml"
	(cd "$tools/checkout" && GOWORK=$PWD/interop/go.work "$dir/bin/golangci-lint" run --config "$tools/golangci.yml" ./... ./interop/...)
}

lint_python() {
	local venv=$tools/python-$ruff-$mypy files
	if [ ! -x "$venv/bin/mypy" ]; then
		python3 -m venv "$venv"
		"$venv/bin/pip" install --quiet --disable-pip-version-check "ruff==$ruff" "mypy==$mypy"
	fi
	mapfile -t files < <(sources py | grep -v '^python/\|^dbt-tidemark/' | grep -vxFf "$older")
	"$venv/bin/ruff" check --no-cache "${files[@]}"
	"$venv/bin/mypy" --cache-dir "$tools/mypy" --ignore-missing-imports --explicit-package-bases "${files[@]}"
	"$venv/bin/ruff" check --no-cache python dbt-tidemark
	(cd dbt-tidemark && "$venv/bin/mypy" --cache-dir "$tools/mypy-dbt" --ignore-missing-imports --explicit-package-bases src tests)
	(cd python && "$venv/bin/mypy" --cache-dir "$tools/mypy-package" src tests)
}

lint_javascript() {
	npm exec --yes --prefer-offline --package "typescript@$typescript" -- tsc -p internal/listener/console/web
}

mkdir -p "$tools"
for language in ${1:-format python javascript go}; do "lint_$language"; done
