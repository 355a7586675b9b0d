"""The parts of test_operator_campaign.py."""
