# Zensical's settings. tools/build_docs.py stages the pages and appends the navigation.
site_name: RaftKeeper
site_description: A ZooKeeper-compatible coordination service on Raft
docs_dir: source
site_dir: site
extra_css: [site.css]
extra:
  generator: false
theme:
  # The theme would load its fonts from Google.
  font: false
  icon:
    logo: lucide/network
  features:
  - content.code.copy
  - navigation.footer
  - navigation.tabs
  - navigation.top
  - search.highlight
  palette:
  - media: "(prefers-color-scheme: light)"
    scheme: default
    toggle: {icon: lucide/sun, name: Switch to dark mode}
  - media: "(prefers-color-scheme: dark)"
    scheme: slate
    toggle: {icon: lucide/moon, name: Switch to light mode}
markdown_extensions:
- tables
- pymdownx.highlight
- pymdownx.superfences
- toc:
    permalink: true
    toc_depth: 3
