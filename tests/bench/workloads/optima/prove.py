#!/usr/bin/env python3
"""Proves the lowest costs of small mixed cases: prove.py SECONDS FILE.lp... prints a line `seed,cost` for each.

Needs highspy (pip install highspy). The files are written by `cargo run --release -p codeco-workloads --bin
mixed-programs -- FOLDER`. A case whose optimum is not proven within SECONDS is told on standard error and left out.
"""
import pathlib
import sys

import highspy

seconds, files = float(sys.argv[1]), [pathlib.Path(name) for name in sys.argv[2:]]
for file in sorted(files, key=lambda file: int(file.stem)):
    solver = highspy.Highs()
    solver.setOptionValue("output_flag", False)
    solver.setOptionValue("time_limit", seconds)
    solver.setOptionValue("mip_rel_gap", 0.0)
    solver.setOptionValue("mip_abs_gap", 0.99)  # Costs are whole numbers.
    solver.readModel(str(file))
    solver.run()
    info = solver.getInfo()
    if solver.getModelStatus() == highspy.HighsModelStatus.kOptimal:
        print(f"{file.stem},{round(info.objective_function_value)}", flush=True)
    else:
        gap = info.mip_gap * 100
        print(f"{file.stem}: not proven in {seconds:g} s, gap {gap:.1f} %", file=sys.stderr, flush=True)
