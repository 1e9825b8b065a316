"""Compares tables with a model while they are changed and their server is killed. Usage: main.py SEED OPTIONS [TABLE...]

OPTIONS has the names of the product's table options, separated by commas. TABLE, such as t07, runs only that table of the seed.
"""

import random
import sys
import traceback
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

from peers.tablemodel import options, plan
from peers.tablemodel.operations import OPERATIONS
from peers.tablemodel.servers import Servers
from peers.tablemodel.table import Table


def run(seed: int, only: list[str]) -> list[str]:
    """Returns the failures. A table takes no further part after its first."""
    rng = random.Random(seed)
    drawn, outages = plan.draw(rng)
    plans = {f"t{i:02}": each for i, each in enumerate(drawn) if not only or f"t{i:02}" in only}
    failures: list[str] = []
    reached: set[plan.Pair] = set()
    with ExitStack() as stack, ThreadPoolExecutor(len(plans)) as pool:
        servers = Servers(stack)
        tables = {name: Table(servers, stack, name, each.features, random.Random(f"{seed} {name}")) for name, each in plans.items()}
        running = dict(tables)

        def collect(steps: dict[str, Future[None]], rounds: int) -> None:
            for name, step in steps.items():
                if error := step.exception():
                    done = [f"{operation.name} {outages[round]}".strip() for round, operation in plans[name].operations.items() if round < rounds]
                    failures.append(f"{name} {sorted(plans[name].features)} after {done}:\n{''.join(traceback.format_exception(error, limit=-4))}")
                    del running[name]

        collect({name: pool.submit(table.create) for name, table in running.items()}, 0)
        for round, outage in enumerate(outages):
            operations = {name: plans[name].operations[round] for name in running if round in plans[name].operations}
            pairs = {name: plan.pairs_of(tables[name].features, operation, outage) for name, operation in operations.items()}
            if outage:
                servers.outage_over.clear()
            for table in running.values():
                table.requested.clear()
            steps = {name: pool.submit(tables[name].run, operation) for name, operation in operations.items()}
            if outage:
                try:
                    for name in rng.sample(list(steps), (len(steps) + 1) // 2):  # the others may be before, in or after their operations
                        running[name].requested.wait()
                    servers.restart(outage)
                finally:
                    servers.outage_over.set()
            collect(steps, round + 1)
            reached.update(*(pairs[name] for name in steps if name in running))
        if failures:
            print(*[line for line in servers.tidemark.log().splitlines() if "level=WARN" in line or "level=ERROR" in line][-40:], sep="\n")

    print(f"seed {seed}: {len(tables)} tables;", dict(sorted(sum((table.counts for table in tables.values()), Counter[str]()).items())))
    possible = plan.possible_pairs()
    print(report(reached, possible))
    if possible - reached and not only and not failures:
        failures.append(f"these pairs were not reached: {sorted(map(sorted, possible - reached))}")
    return failures


def report(reached: set[plan.Pair], possible: set[plan.Pair]) -> str:
    names = [*options.ALL, *(operation.name for operation in OPERATIONS), *sorted(set(plan.OUTAGES) - {""})]
    lines = [f"{len(reached & possible)} of {len(possible)} pairs. x: reached, !: missed, .: cannot occur; the columns are in the order of the rows"]
    for i, name in enumerate(names):
        pairs = [frozenset([name, other]) for other in names[:i]]
        lines.append(f"{name:>20} " + "".join("x" if pair in reached else "!" if pair in possible else "." for pair in pairs))
    return "\n".join(lines)


def main() -> None:
    seed, names, *only = sys.argv[1:]
    if unknown := options.unknown(names.split(",")):
        sys.exit(f"the table options {unknown} are not in the model; add them to {options.__file__}")
    if failures := run(int(seed), only):
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
