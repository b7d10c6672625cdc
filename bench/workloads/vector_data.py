"""Writes a data set of vectors as `rows.npy` and `queries.npy`: vector_data.py NAME FOLDER.

This program runs in the benchmark's virtual environment, which has the packages.
"""

import gzip
import sys
from pathlib import Path
from typing import Any

import huggingface_hub  # type: ignore[import-not-found, unused-ignore]
import numpy  # type: ignore[import-not-found, unused-ignore]
import onnxruntime  # type: ignore[import-not-found, import-untyped, unused-ignore]
import tokenizers  # type: ignore[import-not-found, import-untyped, unused-ignore]

QUERIES = 1_000
MODEL = "Xenova/all-MiniLM-L6-v2"
BATCH = 64


def installed(folder: str, package: str) -> Path:
    if not Path(folder).is_dir():
        sys.exit(f"install Debian's package {package}")
    return Path(folder)


def images() -> tuple[Any, Any]:
    """Fashion-MNIST, by Zalando Research: 60,000 pictures of 784 pixels."""
    folder = installed("/usr/share/datasets/fashion-mnist", "dataset-fashion-mnist")

    def read(part: str) -> Any:
        data = gzip.decompress((folder / f"{part}-images-idx3-ubyte.gz").read_bytes())
        return numpy.frombuffer(data, numpy.uint8, offset=16).reshape(-1, 784)

    return read("train"), read("t10k")[:QUERIES]


def glosses() -> tuple[Any, Any]:
    """Embeddings of the definitions in Princeton's WordNet, without their examples."""
    files = installed("/usr/share/wordnet", "wordnet-base").glob("data.*")
    lines = (line for file in files for line in file.read_text().splitlines() if " | " in line)
    texts = sorted({line.split(" | ")[1].split(";")[0].strip() for line in lines})
    tokenizer = tokenizers.Tokenizer.from_file(
        huggingface_hub.hf_hub_download(MODEL, "tokenizer.json")
    )
    options = onnxruntime.SessionOptions()
    options.add_session_config_entry("session.intra_op.allow_spinning", "0")
    model = onnxruntime.InferenceSession(
        huggingface_hub.hf_hub_download(MODEL, "onnx/model.onnx"), options
    )
    by_length: dict[int, list[list[int]]] = {}
    for encoded in map(tokenizer.encode, texts):
        length = int(sum(encoded.attention_mask))
        by_length.setdefault(length, []).append(list(encoded.ids[:length]))
    means = []
    for alike in by_length.values():
        for start in range(0, len(alike), BATCH):
            ids = numpy.array(alike[start : start + BATCH], numpy.int64)
            inputs = {"input_ids": ids, "attention_mask": ids * 0 + 1, "token_type_ids": ids * 0}
            means.append(model.run(None, inputs)[0].mean(axis=1))
    vectors = numpy.random.default_rng(1).permutation(numpy.concatenate(means))
    vectors /= numpy.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors[QUERIES:], vectors[:QUERIES]


def clusters() -> tuple[Any, Any]:
    """A million vectors of 96 dimensions, around 1,000 centres in a subspace of 24."""
    random, count = numpy.random.default_rng(1), 1_000_000 + QUERIES
    centres = random.normal(size=(1_000, 24))[random.integers(1_000, size=count)]
    vectors = (centres + 0.5 * random.normal(size=(count, 24))) @ random.normal(size=(24, 96))
    return vectors[QUERIES:], vectors[:QUERIES]


if __name__ == "__main__":
    made = {"images": images, "glosses": glosses, "clusters": clusters}[sys.argv[1]]()
    Path(sys.argv[2]).mkdir(parents=True, exist_ok=True)
    for name, array in zip(("rows", "queries"), made, strict=True):
        numpy.save(Path(sys.argv[2]) / name, array.astype(numpy.float32))
