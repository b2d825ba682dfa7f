name: Tools
description: Installs what the lanes need beside Rust, in a container of Debian 12
runs:
  using: composite
  steps:
    - shell: bash
      run: .ci/prepare-debian
    - uses: actions/setup-node@v4
      with: { node-version: 26 }
    - uses: actions/setup-go@v5
      with: { go-version-file: conformance/franz-go/go.mod, cache: false }
    - uses: mamba-org/setup-micromamba@v2
      with: { init-shell: none }
    - shell: bash
      run: |
        micromamba create --quiet --yes --prefix /opt/languages --channel conda-forge "python=$(cat .python-version)" pip openjdk=25 maven=3.10
        echo /opt/languages/bin >>"$GITHUB_PATH"
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # The checks of the image mount overlays, which cannot lie on the container's own.
        echo "TMPDIR=$RUNNER_TEMP" >>"$GITHUB_ENV"
