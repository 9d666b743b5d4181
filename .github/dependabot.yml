# Python pins are updated with `make lock UPGRADE=1`, which keeps the requirements files consistent.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /node
    schedule:
      interval: monthly
    groups:
      crates:
        patterns: ["*"]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/stages]
    schedule:
      interval: monthly
  - package-ecosystem: docker
    directory: /images/base
    schedule:
      interval: monthly
    # The minor version changes together with .python-version.
    ignore:
      - dependency-name: python
        update-types: [version-update:semver-major, version-update:semver-minor]
