def pytest_addoption(parser):
    parser.addoption("--round-minutes", type=float, default=0, help="begin random rounds for so long; default: one round")
    parser.addoption("--round-scenes", default="", help="the scenes of those rounds, such as pipe+cut,burst")
