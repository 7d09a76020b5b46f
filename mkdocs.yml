# The manual as a site: `make site`. deploy/site/hooks.py takes the navigation from docs/README.md.
site_name: conclave
site_dir: bin/site
use_directory_urls: false
exclude_docs: "*.1"
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md, SECURITY.md]
hooks: [deploy/site/hooks.py]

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
