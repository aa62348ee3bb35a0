"""Stands for a test suite: one case is flaky, and one fails in production until the file `fixed` exists."""

import os
import pathlib


def test_cart():
    assert sum([2, 3]) == 5


def test_payment():
    assert os.environ["ESCAPEMENT_ATTEMPT"] != "1", "the payment form did not load"


def test_refund():
    assert os.environ["MATRIX_SHOP"] == "staging" or pathlib.Path("fixed").exists(), "the refund was not booked"
