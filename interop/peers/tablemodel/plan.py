"""Draws tables and their operations until they have every pair of features, operations and outages that can occur."""

import itertools
import random
from collections import defaultdict
from dataclasses import dataclass

from peers.tablemodel import options
from peers.tablemodel.operations import OPERATIONS, Operation
from peers.tablemodel.options import Features

Pair = frozenset[str]
OUTAGES = ["", "", "kill", "", "recover", "", "kill"]  # one for each round, in which each table has one operation


@dataclass(frozen=True)
class Plan:
    features: Features
    operations: dict[int, Operation]  # by round


def pairs_of(features: Features, operation: Operation, outage: str) -> set[Pair]:
    names = [*features, operation.name, *([outage] if outage else [])]
    return set(map(frozenset, itertools.combinations(names, 2)))


def possible_pairs() -> set[Pair]:
    found: set[Pair] = set()
    for choice in options.choices():
        features = options.with_switches(choice, list(options.SWITCHES))
        operations = {operation.name for operation in OPERATIONS if operation.applies(features)}
        for ones, others in [(features, features | operations), (features | operations, set(OUTAGES) - {""})]:
            found |= {frozenset([one, other]) for one in ones for other in others if one != other}
    return found


def draw_table(rng: random.Random, choice: Features, outages: list[str], missing: dict[str, set[str]]) -> tuple[int, Plan]:
    """Also returns about how many missing pairs it has. A table rests in a round in which it could add none."""
    plan = Plan(options.with_switches(choice, [switch for switch in options.SWITCHES if rng.random() < 0.7]), {})
    features = plan.features
    gain = sum(len(missing[feature] & features) for feature in features) // 2
    for round, outage in enumerate(outages):
        earlier = {operation.name for operation in plan.operations.values()}
        usable = [o for o in OPERATIONS if o.applies(features) and earlier.isdisjoint([o.name, *o.not_after])]
        useful = [o for o in usable if missing[o.name] & (features | {outage})]
        if useful or missing[outage] & features or not plan.operations:
            operation = plan.operations[round] = rng.choice(useful or usable)
            gain += len(missing[operation.name] & (features | {outage})) + len(missing[outage] & features)
            features = operation.features_after(features)
    return gain, plan


def draw(rng: random.Random) -> tuple[list[Plan], list[str]]:
    """Returns the tables, and the outage of each round."""
    outages = rng.sample(OUTAGES, len(OUTAGES))
    missing, choices, plans = possible_pairs(), options.choices(), []
    while missing:
        partners = defaultdict[str, set[str]](set)
        for one, other in map(tuple, missing):
            partners[one].add(other)
            partners[other].add(one)
        _, best = max((draw_table(rng, choice, outages, partners) for choice in rng.sample(choices, len(choices))), key=lambda drawn: drawn[0])
        pairs, features = set[Pair](), best.features
        for round, operation in best.operations.items():
            pairs |= pairs_of(features, operation, outages[round])
            features = operation.features_after(features)
        if pairs & missing:
            plans.append(best)
            missing -= pairs
    return plans, outages
