"""The faults that are known and not yet fixed. The search counts them, and goes on."""
import collections
import fnmatch
import pathlib

Fault = collections.namedtuple('Fault', 'signature labels description')
FAULTS = [Fault(*line.split('\t')) for line in pathlib.Path(__file__).with_suffix('.tsv').read_text().splitlines()
          if line and not line.startswith('#')]


def find(signatures, plan):
    """Returns the description of the known fault, or None."""
    labels = plan.labels()
    return next((fault.description for fault in FAULTS if fnmatch.filter(signatures, fault.signature)
                 and all(fnmatch.filter(labels, label) for label in fault.labels.split())), None)
