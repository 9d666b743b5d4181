name: Run stages
description: Runs `.ci/run`, which installs the toolchains that its stages need, and uploads the results.
inputs:
  stages:
    description: Stage names, separated by spaces. `.ci/run --help` lists them.
    required: true
  cache:
    description: Whether to restore the compiled crates of earlier runs.
    default: "true"
runs:
  using: composite
  steps:
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with:
        python-version-file: .python-version
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
    - if: inputs.cache == 'true'
      uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
      with:
        workspaces: node
        key: ${{ inputs.stages }}
    # Each of kind's four nodes stores every image twice. That takes an estimated 13 GB for `e2e`, and more for the
    # stages with applications, but GitHub promises only 14 GB.
    - if: contains(inputs.stages, 'e2e')
      name: Free disk space, by removing toolchains that no stage uses
      shell: bash
      run: |
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/share/swift /usr/local/.ghcup \
          /opt/hostedtoolcache/CodeQL
        df -h /
    - if: contains(inputs.stages, 'e2e')
      uses: helm/kind-action@ef37e7f390d99f746eb8b610417061a60e82a6cc # v1.14.0
      with:
        install_only: true
    - name: Allow user namespaces, which the full-disk tests need
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - shell: bash
      env:
        STAGES: ${{ inputs.stages }}
      run: |
        read -ra stages <<<"$STAGES"
        case $STAGES in
          *faults* | *soak* | *compat* | *e2e-*) # network namespaces, cgroups and debootstrap need root
            trap 'sudo chown -R "$USER" . ~/.cache ~/.cargo ~/.rustup' EXIT
            sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "${stages[@]}" ;;
          *) .ci/run "${stages[@]}" ;;
        esac
    - if: always()
      uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
      with:
        name: results of ${{ inputs.stages }}
        path: |
          build/ci
          build/coverage
          build/e2e
          build/fuzz
