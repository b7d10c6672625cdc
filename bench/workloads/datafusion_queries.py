"""Runs queries on plain DataFusion, with TPC-H's `lineitem` as Arrow batches in memory.

The argument is the table's file. Each line of input is a query, and each line of output its time
in seconds. This program runs in the benchmark's virtual environment, which has the packages.
"""

import sys
import time

import datafusion  # type: ignore[import-not-found, unused-ignore]
import pyarrow  # type: ignore[import-not-found, import-untyped, unused-ignore]
import pyarrow.csv  # type: ignore[import-not-found, import-untyped, unused-ignore]

TYPES = {
    **dict.fromkeys(["l_orderkey", "l_partkey", "l_suppkey"], pyarrow.int64()),
    "l_linenumber": pyarrow.int32(),
    **dict.fromkeys(
        ["l_quantity", "l_extendedprice", "l_discount", "l_tax"], pyarrow.decimal128(15, 2)
    ),
    **dict.fromkeys(["l_returnflag", "l_linestatus"], pyarrow.string()),
    **dict.fromkeys(["l_shipdate", "l_commitdate", "l_receiptdate"], pyarrow.date32()),
    **dict.fromkeys(["l_shipinstruct", "l_shipmode", "l_comment"], pyarrow.string()),
}


def main() -> None:
    lineitem = pyarrow.csv.read_csv(
        sys.argv[1],
        read_options=pyarrow.csv.ReadOptions(column_names=list(TYPES)),
        parse_options=pyarrow.csv.ParseOptions(delimiter="|"),
        convert_options=pyarrow.csv.ConvertOptions(column_types=TYPES),
    )
    context = datafusion.SessionContext()
    context.register_record_batches("lineitem", [lineitem.to_batches(max_chunksize=8192)])
    for query in sys.stdin:
        began = time.perf_counter()
        context.sql(query).collect()
        print(time.perf_counter() - began, flush=True)


if __name__ == "__main__":
    main()
