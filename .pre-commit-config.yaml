# Install with `make hooks`. The hooks run from .venv, so requirements/dev.txt pins their versions. Only ShellCheck
# comes from PATH.
# Frozen samples must stay exactly as they were written.
exclude: (^|/)corpus|/tests/formats/[0-9]
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff-check
        entry: .venv/bin/ruff check --fix
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: ruff-format
        entry: .venv/bin/ruff format
        language: system
        types_or: [python, pyi]
      - id: rumdl
        name: rumdl
        entry: .venv/bin/rumdl fmt --silent
        language: system
        files: \.md(\.in)?$
      - id: rustfmt
        name: rustfmt
        entry: make --silent rustfmt # make also finds the Rust in .toolchain
        language: system
        types: [rust]
        pass_filenames: false
      - id: shellcheck
        name: shellcheck
        entry: shellcheck --external-sources
        language: system
        types: [shell]
      - id: trailing-whitespace
        name: trailing-whitespace
        entry: .venv/bin/trailing-whitespace-fixer
        language: system
        types: [text]
      - id: end-of-file
        name: end-of-file
        entry: .venv/bin/end-of-file-fixer
        language: system
        types: [text]
      - id: line-endings
        name: line-endings
        entry: .venv/bin/mixed-line-ending --fix=lf
        language: system
        types: [text]
      - id: large-files
        name: large-files
        entry: .venv/bin/check-added-large-files --enforce-all --maxkb=400
        language: system
      - id: merge-conflicts
        name: merge-conflicts
        entry: .venv/bin/check-merge-conflict --assume-in-merge
        language: system
        types: [text]
      - id: executables-have-shebangs
        name: executables-have-shebangs
        entry: .venv/bin/check-executables-have-shebangs
        language: system
        types: [text, executable]
      - id: toml
        name: toml
        entry: .venv/bin/check-toml
        language: system
        types: [toml]
