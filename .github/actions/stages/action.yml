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
    - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      with:
        init-shell: none
    - if: inputs.cache == 'true'
      uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
      with:
        workspaces: node
        key: ${{ inputs.stages }}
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
          *faults* | *soak* | *compat*) # these create network namespaces and cgroups
            trap 'sudo chown -R "$USER" . ~/.cache ~/.cargo ~/.rustup' EXIT
            sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "${stages[@]}" ;;
          *) .ci/run "${stages[@]}" ;;
        esac
    - if: always()
      uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: results of ${{ inputs.stages }}
        path: |
          build/ci
          build/coverage
          build/e2e
          build/fuzz
