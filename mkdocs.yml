# The manual as a site: `make site`. deploy/site/hooks.py takes the navigation from docs/README.md.
site_name: conclave
site_dir: bin/site
use_directory_urls: false
exclude_docs: "*.1"
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md, SECURITY.md]
hooks: [deploy/site/hooks.py]

# The navigation has each subject once. docs/README.md links to these pages beside their subjects.
not_in_nav: |
  /docs/reference/access.md
  /docs/reference/audit.md
  /docs/reference/backup.md
  /docs/reference/certificates.md
  /docs/reference/chart.md
  /docs/reference/clients.md
  /docs/reference/damage.md
  /docs/reference/diagnostics.md
  /docs/reference/discovery.md
  /docs/reference/history.md
  /docs/reference/import.md
  /docs/reference/membership.md
  /docs/reference/migration.md
  /docs/reference/recovery.md
  /docs/reference/resources.md
  /docs/reference/restore.md
  /docs/reference/security.md
  /docs/reference/settings.md
  /docs/reference/storage.md

# The site loads nothing from other hosts. Web fonts and repo_url would.
theme:
  name: material
  custom_dir: deploy/site/theme
  font: false
  logo: icon.svg
  favicon: icon.svg
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
extra_css: [manual.css]
extra:
  generator: false

plugins:
  - search:
      separator: '[\s\-,.:;=/()"]+'

markdown_extensions:
  - toc:
      permalink: true
      toc_depth: 3

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
