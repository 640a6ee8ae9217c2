#!/usr/bin/env bash
# Builds docs/ into a searchable site in target/site. Needs micromamba, npm and Python.
# Links to files outside docs/ lead below SOURCE_URL, such as https://github.com/OWNER/NAME/blob/main, or else into this clone.
set -euo pipefail
cd "$(dirname "$0")/../.."

mdbook_version=0.5.2
mermaid_version=11.12.0
mermaid_sha512=66e755c7bdc1c2b3097c2166492253f38cbabb96eb12857c0ce22d747a2634bcf7dae06336b7a59bb9a0f795fb83e0ba528407fd6ea604b183103bfbdc977106

downloads=$PWD/target/site-tools
mdbook=$downloads/mdbook-$mdbook_version
mermaid=$downloads/mermaid-$mermaid_version.tgz
mkdir -p "$downloads"
[ -x "$mdbook/bin/mdbook" ] || micromamba create --yes --quiet --prefix "$mdbook" --channel conda-forge "mdbook==$mdbook_version"
[ -f "$mermaid" ] || npm pack --loglevel error --pack-destination "$downloads" "mermaid@$mermaid_version"
sha512sum --check --quiet <<<"$mermaid_sha512  $mermaid"

python3 tools/check_links.py
SOURCE_URL=${SOURCE_URL:-$(python3 -c 'import pathlib; print(pathlib.Path.cwd().as_uri())')} "$mdbook/bin/mdbook" build tools/site
mkdir -p target/site/mermaid
tar -xzf "$mermaid" -C target/site/mermaid --strip-components 1 package/dist/mermaid.min.js package/LICENSE
echo "Open target/site/index.html"
