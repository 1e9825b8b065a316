# The manual as a site; `make docs` builds it. The navigation comes from docs/README.md, through hooks.py.
site_name: Tidemark
repo_url: https://github.com/tidemark-io/tidemark
edit_uri: ""
docs_dir: ../../docs
site_dir: ../../site
strict: true
hooks: [hooks.py]
plugins: [search]

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: teal}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - tables
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn
