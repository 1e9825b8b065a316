# scripts/lint.sh appends the older files, which only vet checks, to the last list.
version: "2"
run:
  relative-path-mode: gomod
  build-tags: [disable_grpc_modules, peers, ext4]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  default: standard
  exclusions:
    presets: [std-error-handling]
    paths:
      - /testdata/
    rules:
