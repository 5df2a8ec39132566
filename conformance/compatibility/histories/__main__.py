"""Has the release record histories. It needs uv and a clone with history.

    python -m conformance.compatibility.histories               # the layers that have no file yet
    python -m conformance.compatibility.histories --seeds 100 200

With `--seeds`, it records those random programs in a temporary folder, and goes on from each stop
with this code.
"""

import argparse
import tempfile
from pathlib import Path

from conformance.compatibility.fixture import checksum
from conformance.compatibility.histories import corpus
from conformance.compatibility.histories.comparison import differences_of_seeds
from conformance.compatibility.histories.layers import LAYERS
from conformance.compatibility.histories.release import RELEASE, record
from conformance.compatibility.releases import Checkout


def complete_corpus(checkout: Checkout) -> None:
    """Records the missing layers, and adds their checksums."""
    corpus.FOLDER.mkdir(parents=True, exist_ok=True)
    frozen = corpus.checksums()
    for layer in LAYERS:
        file = corpus.file_of(layer)
        if not file.exists():
            record(checkout, corpus.FOLDER, layer)
            frozen[file.name] = checksum(file)
            lines = [f"{digest}  {name}\n" for name, digest in sorted(frozen.items())]
            corpus.CHECKSUMS.write_text("".join(lines))


def main() -> None:
    parser = argparse.ArgumentParser(
        prog=f"python -m {__package__}",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seeds", nargs=2, type=int, metavar=("FIRST", "LAST"))
    seeds = parser.parse_args().seeds
    with tempfile.TemporaryDirectory() as folder:
        checkout = RELEASE.unpack(Path(folder))
        if seeds is None:
            complete_corpus(checkout)
        elif found := differences_of_seeds(checkout, Path(folder), range(seeds[0], seeds[1] + 1)):
            raise SystemExit("\n".join(found))


if __name__ == "__main__":
    main()
