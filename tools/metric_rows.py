# SPDX-License-Identifier: MIT
"""The rows of src/format/metric_table.h."""
import re

from pages import read


def table():
    """[(name, type, label, help)]"""
    text = read("src/format/metric_table.h")
    rows = re.findall(r'^METRIC\(\w+, \d+, "(\w+)", (\w+), \w+, "(\w*)",\s+"(.*)"\)$', text, re.M)
    assert len(rows) == text.count("\nMETRIC("), "a row of the table has another shape"
    return rows
