name: Set up the toolchains
description: Installs Python, Rust and optional conda-forge programs, and restores build caches.
inputs:
  python-version:
    description: Python version for .venv.
    default: "3.11"
  programs:
    description: Space-separated conda-forge packages to add to PATH.
    default: ""
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v5
      with:
        python-version: ${{ inputs.python-version }}
        cache: pip
        cache-dependency-path: requirements/*.txt
    - shell: bash
      run: |
        echo "PYTHON=$(command -v python)" >> "$GITHUB_ENV"
        rustup toolchain install stable --profile minimal --component clippy,rustfmt,llvm-tools
    - uses: Swatinem/rust-cache@v2
      with:
        workspaces: node
    - if: inputs.programs != ''
      uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: tools
        create-args: ${{ inputs.programs }}
        condarc: "channels: [conda-forge]"
        init-shell: none
    - if: inputs.programs != ''
      shell: bash
      run: echo "$MAMBA_ROOT_PREFIX/envs/tools/bin" >> "$GITHUB_PATH"
